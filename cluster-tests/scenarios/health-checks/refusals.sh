#!/bin/bash
# A web server's crash fails no new connection, with each forwarding method, in both address families
# and for sticky clients. Refusals that cannot be avoided, and those of health checks, come at once.
# lab: --both-kernels --packages nft:nftables -- nine crashes, four of them under requests to eight addresses
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/nat.sh"

for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
# service NAME NUMBER LINE…: a VIP group and its service on r1, r2 and r3, in both families.
service() {
  local n family
  nat_group "$1" "$2"
  printf '[[service]]\nname = "%s"\nvip = "%s"\nport = 80\nscheduler = "rr"\ncheck = { type = "http" }\n' "$1" "$1"
  printf '%s\n' "${@:3}"
  for n in 1 2 3; do for family in 4 6; do
    printf '[[service.server]]\nname = "r%d-v%d"\naddress = "%s"\nnode = "r%d"\n' $n $family "$(address_in $family 2$n)" $n
  done; done
}
{
  service web 100
  service nat 101 'forward = "nat"'
  service tun 102 'forward = "tun"'
  service sticky 103 'persistence = { timeout = "5m" }'
} >"$SCRATCH/all.toml"
on d1 lvs-agent apply --yes --prune "$SCRATCH/all.toml" >/dev/null && wait_until 20 all_in && sleep 1 || give_up "the servers are not in"

# crash HOST: under requests to every VIP, none of which is in flight at that moment. Adds their
# failures to FAILED, and the requests that took over a second to SLOW.
declare -A FAILED=() SLOW=()
crash() {
  local name names=({4,6}.{100..103})
  for name in "${names[@]}"; do
    start "$name" on c probe http "http://$(at "${name%.*}" "${name#*.}")/" --every 4 --for 0.4 --timeout 2500 --log "$SCRATCH/$name.log"
  done
  sleep 0.102
  crash-web "$1"
  for name in "${names[@]}"; do
    collect "$name" >/dev/null
    FAILED[$name]=$((${FAILED[$name]:-0} + $(value failed "$LINE")))
    SLOW[$name]=$((${SLOW[$name]:-0} + $(awk '$2 >= 1000' "$SCRATCH/$name.log" | wc -l)))
  done
}
recover() { start-web "$1" && wait_until 30 all_in || give_up "$1 does not return"; }
# refusal_ms HOST ADDRESS: the time until a connection from HOST is refused.
refusal_ms() { on "$1" curl -s -m 10 -o /dev/null -w '%{exitcode} %{time_total}' "http://$2/" | awk '{ print $1 == 7 ? int($2 * 1000) : "exit " $1 }'; }
has_table() { on "$1" nft list tables | grep -q lvs-agent-refusals; }

for host in r1 r2 r3; do crash $host && recover $host; done
for name in {4,6}.{100..103}; do
  expect_eq "$name: failed requests" "${FAILED[$name]}" 0
  expect_ge "$name.delayed_requests" "${SLOW[$name]}" 1
done

expect "the log names the server that left the pool" logged 'servers=".*/r1-v[46] weight 0' d1

echo "== refusals that are not withheld"
crash-web r1
expect_le member_ms "$(refusal_ms d1 "$(address r1)")" 10
expect_le direct_client_ms "$(refusal_ms c "$(address r1)")" 10
recover r1
# The VIP's packets now bypass the directors, as if r1 had stayed in the pool.
on c ip route add "$VIP" via "$(address r1)"
on r1 nft "table ip guard { chain input { type filter hook input priority 0; ip saddr $(address c) tcp dport 80 reject with tcp reset; }; }"
expect_le rejected_by_a_firewall_ms "$(refusal_ms c "$VIP")" 1100
on r1 nft delete table ip guard
crash-web r1
expect_ge withheld_once_ms "$(refusal_ms c "$VIP")" 1000
sleep 3
expect_le after_four_seconds_ms "$(refusal_ms c "$VIP")" 10
on c ip route del "$VIP"
crash-web r2
sleep 1
crash-web r3
expect_le last_server_ms "$(refusal_ms c "$VIP")" 10
start-web r2 && start-web r3 && recover r1

echo "== conntrack on a director, which would delay the second attempt"
withholds_for() { on "$1" nft list table ip lvs-agent-refusals | sed -n '/set ports/,/}/p' | grep -q "$VIP"; }
on "$(holder)" sysctl -qw net.ipv4.vs.conntrack=1
expect "the servers learn of it" wait_until 5 not withholds_for r1
crash r1
expect_eq "delayed requests" "$(cat "$SCRATCH"/[46].1*.log | awk '$2 >= 1000' | wc -l)" 0
on "$(holder)" sysctl -qw net.ipv4.vs.conntrack=0
recover r1
expect "without it they withhold again" wait_until 5 withholds_for r1

echo "== the table and its agent"
mark
on r2 nft "table ip guard { chain output { type filter hook output priority 0; udp dport 9 drop; }; }"
expect "a firewall that drops the renewals is logged" wait_until 8 logged 'WARN.*withhold_refusals.*port 9' r2
on r2 nft delete table ip guard
on r1 nft "table ip6 guard { chain output { type filter hook output priority 0; udp dport 9 drop; }; }"
wait_until 8 logged 'WARN.*withhold_refusals.*port 9' r1 && sleep 5
on c ip route add "$VIP" via "$(address r1)"
crash-web r1
expect_ge ipv4_withheld_without_ipv6_ms "$(refusal_ms c "$VIP")" 1000
on c ip route del "$VIP"
on r1 nft delete table ip6 guard
recover r1
on r1 nft flush ruleset
expect "the table is back after a flush" wait_until 2 has_table r1
setting r1 'withhold_refusals = false'
expect "r1 reloads" show_output on r1 lvs-agent reload
expect "the key removes the table" wait_until 1 not has_table r1
expect "r2 has the table" has_table r2
stop-agent r2
expect "a stopped agent leaves no table" not has_table r2
# shellcheck disable=SC2046
kill -9 $(pids r3 | cut -d ' ' -f 3)
sleep 3
on c ip route add "$VIP" via "$(address r3)"
expect "r3 accepts a connection" serves_client
crash-web r3
expect_le killed_agent_ms "$(refusal_ms c "$VIP")" 10
on r3 lvs-agent withdraw >/dev/null 2>&1
expect "withdraw removes its table" not has_table r3
