#!/bin/bash
# The time per packet beside stock IPVS: on a director for DR and NAT at 1,000 and 400,000
# connections, and on a DR and a NAT server. The overhead is attributed to each hook and to the sockets.
# lab: --rarely --figures --time real --cluster none --memory 2048 --kernel-arg ip_vs.conn_tab_bits=20 --packages nft:nftables --timeout 1200 -- fills four tables with 400,000 connections each
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/phases.sh"
. "$(dirname "$0")/../../lib/nftables.sh"

# d1 and r1 run the agent. d2 and r2 have stock tables; r2 shows how much two equal directors
# differ. r3 is a server without the agent.
STOCK=10.0.0.200 TWIN=10.0.0.201 SERVER=$(address r3)
PARTS=${PARTS:-refusals server 1000 400000}
ROUNDS=9
BITS=$(cat /sys/module/ip_vs/parameters/conn_tab_bits)
# The table size is a boot parameter. Since Linux 7.1 each host has its own table, which
# conn_lfactor holds at the stock size. On older kernels all hosts share one, and the stock figure
# for 400,000 connections needs a second run with --kernel-arg ip_vs.conn_tab_bits=12. Ignore the
# agent's figure in that run: its entries come after the stock director's in each bucket.
OWN_TABLES=$([ -e /proc/sys/net/ipv4/vs/conn_lfactor ] && [ "$BITS" -gt 12 ] && echo yes)

service() { # NAME dr|nat tcp|udp PORT SERVER
  printf '[[service]]\nname = "%s"\nvip = "web"\nforward = "%s"\nprotocol = "%s"\nport = %s\nscheduler = "rr"\n' "${@:1:4}"
  printf '[service.check]\ntype = "tcp"\nport = 80\n[[service.server]]\nname = "%s"\naddress = "%s"\n' "$5" "$(address "$5")"
  [ "$5" = r1 ] || echo 'agentless = true'
}
forwards() { holds d1 && [ "$(on d1 ipvsadm -Sn | grep -c -- " $1 -w 1")" = 2 ]; }
flag() { [ "$1" = dr ] && echo -g || echo -m; }
# agent dr|nat tcp|udp PORT: a freshly booted d1 forwards this port to r3, and port 80 to r1.
agent() {
  { vips_alone && service http "$1" tcp 80 r1 && printf '%s' "${SECOND_SERVER:-}" && service other "$@" r3; } >"$SCRATCH/rules.toml"
  power-off d1 && power-on d1
  POLL=0.5 wait_until 60 on d1 lvs-agent apply --yes "$SCRATCH/rules.toml" >/dev/null 2>&1 || give_up "$1 is not applied"
  POLL=0.5 wait_until 60 forwards "$(flag "$1")" || give_up "d1 does not forward by $1"
}
stock() { # HOST ADDRESS dr|nat CONNECTIONS
  power-off "$1" && power-on "$1" && on "$1" ip addr add "$2/32" dev eth0 && on "$1" ipvsadm -A -u "$2:9" -s rr &&
    on "$1" ipvsadm -a -u "$2:9" -r "$SERVER:9" "$(flag "$3")" || give_up "no stock table on $1"
  [ "$3" = dr ] || on "$1" sysctl -qw net.ipv4.ip_forward=1
  [ -z "$OWN_TABLES" ] || on "$1" sysctl -qw net.ipv4.vs.conn_lfactor="$([ "$4" = 1000 ] && echo -2 || echo 7)"
}
buckets() { on "$1" sed -n '1s/.*size=\([0-9]*\).*/\1/p' /proc/net/ip_vs; }
connections() { on "$1" awk '$1 == "UDP" || $1 == "TCP" { counts = $1 == "UDP" } counts && $1 == "->" { sum += $5 + $6 } END { print sum }' /proc/net/ip_vs; }
datagrams_at_server() { on r3 awk '$1 == "Udp:" && $3 ~ /^[0-9]/ { print $3 }' /proc/net/snmp; }
segments_at_client() { on c awk '$1 == "Tcp:" && $11 ~ /^[0-9]/ { print $11 }' /proc/net/snmp; }

# send NAME FLOWS TURNS OPTION…: times a batch to each of $TARGETS in every turn. A dropped packet
# is cheap, so the times count only if $ARRIVED has counted all.
send() {
  local before && before=$($ARRIVED)
  on c probe flows "${TARGETS[@]}" --flows "$2" --rounds "$3" --batches 1 "${@:4}" "${TRAFFIC[@]}" | sed s/ns=// >"$SCRATCH/turns"
  expect_eq "$1: packets that arrived" $(($($ARRIVED) - before)) $((${#TARGETS[@]} * ($2 + $3 * BATCH)))
}
# middle EXPRESSION FILE: its median over the fastest third of the turns, which other load has
# disturbed least. The machine's speed drifts, so a batch is only compared with others of its turn.
middle() {
  awk -F, "{ print \$1 + \$2 + \$3, int($1) }" "$SCRATCH/$2" | sort -n |
    awk '{ value[NR] = $2 } END { for (turn = 1; turn <= NR / 3; turn++) print value[turn] }' | sort -n |
    awk '{ value[NR] = $1 } END { print value[int(NR / 2) + 1] }'
}
# measure NAME FLOWS TURNS_PER_ROUND GOAL: the first target has the agent, and the second does not.
measure() {
  local round
  send "$1" "$2" $((ROUNDS * $3))
  for ((round = 0; round < ROUNDS; round++)); do
    sed -n "$((round * $3 + 1)),$(((round + 1) * $3))p" "$SCRATCH/turns" >"$SCRATCH/round"
    keep "$1.permille_of_stock" "$(middle '1000 * $1 / $2 + 0.5' round)"
  done >/dev/null
  figure "$1.agent_ns" "$(middle '$1' turns)"
  figure "$1.stock_ns" "$(middle '$2' turns)"
  missed "$1.permille_of_stock" "$4" -
  [ ${#TARGETS[@]} = 2 ] || figure "$1.twin_permille_of_stock" "$(middle '1000 * $3 / $2 + 0.5' turns)"
  RATIO=$(middle '10000 * $1 / $2' turns)
}

# without NAME CMD…: runs CMD, and reports the time that this saves.
without() {
  local before=$RATIO
  "${@:2}" || give_up "$1 is not removed"
  send "$1" 1000 900 --settle 0.1
  RATIO=$(middle '10000 * $1 / $2' turns)
  figure "$1_permille" "$(awk "BEGIN { printf \"%.1f\", ($before - $RATIO) / 10 }")"
}
# Kills the agents, and with them their sockets. The VIP stays, behind an open fence.
kill_agents() {
  # shellcheck disable=SC2046
  kill -9 $(pids "$@" | cut -d ' ' -f 3) 2>/dev/null && on d1 ip addr replace "$VIP/32" dev eth0 &&
    on d1 nft 'delete table arp lvs-agent; flush set ip lvs-agent renewed; add element ip lvs-agent renewed { ip timeout 1h }'
}
delete_policy_rules() { while on "$1" ip rule del priority 7400 2>/dev/null || on "$1" ip rule del priority 47400 2>/dev/null; do :; done; }
# attribute NAME HOST: takes the agent's setup apart, piece by piece. The remainder is the
# difference between two stock hosts, and the effect of the agent's sysctls.
attribute() {
  local table chain
  figure "$1.sockets_in_100_samples" "$(taps "$2")"
  # shellcheck disable=SC2046
  without "$1.sockets" kill_agents $(printf '%s\n' d1 "$2" | sort -u)
  # From the last hook backwards, since later chains undo what earlier ones did.
  while read -r table chain; do
    without "$1.${table%-10.*}.$chain" on "$2" nft "flush chain ip $table $chain; delete chain ip $table $chain"
  done < <(on "$2" nft -j list chains ip | jq -r '[.nftables[].chain | select(.hook)] |
    sort_by((.hook as $hook | ["prerouting", "input", "forward", "output", "postrouting"] | index($hook)), .prio) | reverse[] | "\(.table) \(.name)"')
  [ "$2" = d1 ] || without "$1.policy_rules" delete_policy_rules "$2"
  figure "$1.remainder_permille" $(((RATIO + 5) / 10 - 1000))
}

director() { # dr|nat CONNECTIONS
  local name=$1_$2 target host
  TARGETS=("$VIP:9" "$STOCK:9") TRAFFIC=() BATCH=250 ARRIVED=datagrams_at_server
  agent "$1" udp 9
  stock d2 $STOCK "$@"
  [ "$2" != 1000 ] || { stock r2 $TWIN "$@" && TARGETS+=("$TWIN:9"); }
  on c ip neigh flush all
  for target in "${TARGETS[@]}"; do on c ping -c 1 -W 2 "${target%:*}" >/dev/null || give_up "$target does not answer"; done
  for host in d1 d2 r2; do on $host ping -c 1 "$SERVER" >/dev/null; done
  if [ "$2" = 1000 ]; then measure "$name" 1000 200 1020; else measure "$name" "$2" 30 "$([ -n "$OWN_TABLES" ] && echo 350 || echo -)"; fi
  expect_eq "$name: connections" "$(connections d1) $(connections d2)" "$2 $2"
  [ -z "$OWN_TABLES" ] || expect_eq "$name: buckets of the stock table" "$(buckets d2)" 4096
  figure "$name.buckets" "agent $(buckets d1), stock $(buckets d2)"
  [ "$2" != 1000 ] || attribute "$name" d1
}
# Both servers are behind d1 and have it as their default gateway. A request and its response are
# timed together.
nat_server() {
  local host
  TARGETS=("$VIP:80" "$VIP:7") TRAFFIC=(--round-trips) BATCH=50 ARRIVED=segments_at_client
  for host in r1 r3; do on $host ip route replace default via "$VIP"; done
  agent nat tcp 7
  on c ip route add local 10.1.0.0/16 dev lo && on d1 ip route add 10.1.0.0/16 via "$(address c)"
  POLL=0.5 wait_until 20 serves_client || give_up "r1 does not serve"
  for host in r1 r3 c; do on $host ip neigh flush all && on $host ping -c 1 "$VIP" >/dev/null; done
  measure nat_server 1000 200 -
  attribute nat_server r1
  on c ip route del local 10.1.0.0/16 dev lo && on r3 ip route del default
  power-off r1 && power-on r1
}
# The price of withheld refusals, with direct routing. They need a second server in the pool.
dr_server() {
  local host with
  TARGETS=("$VIP:80" "$VIP:7") TRAFFIC=(--round-trips) BATCH=50 ARRIVED=segments_at_client
  direct_routing "$VIP" r3
  SECOND_SERVER=$'[[service.server]]\nname = "r2"\naddress = "10.0.0.22"\nagentless = true\nweight = 0\n' agent dr tcp 7
  on c ip route add local 10.1.0.0/16 dev lo
  for host in d1 r1 r3; do on $host ip route add 10.1.0.0/16 via "$(address c)"; done
  POLL=0.5 wait_until 20 serves_client || give_up "r1 does not serve"
  expect "r1 has the table" has_refusals r1
  measure dr_server 1000 200 -
  with=$RATIO
  without dr_server.refusals allow_refusals r1
  expect "the table costs at most 5% of the stock time" test $((with - RATIO)) -le 500
  on c ip route del local 10.1.0.0/16 dev lo
  for host in r1 r3; do power-off $host && power-on $host; done
}
has_refusals() { on "$1" nft list tables | grep -q lvs-agent-refusals; }
allow_refusals() { setting "$1" 'withhold_refusals = false' && on "$1" lvs-agent reload >/dev/null && wait_until 2 not has_refusals "$1"; }

vips_alone >"$SCRATCH/rules.toml"
form-cluster --hosts d1,r1 "$SCRATCH/rules.toml" >/dev/null || give_up "no cluster"
[[ $PARTS != *refusals* ]] || dr_server
[[ $PARTS != *server* ]] || nat_server
on r3 sysctl -qw net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.arp_announce=2
for address in "$VIP" $STOCK $TWIN; do on r3 ip addr add "$address/32" dev lo; done
for connections in ${PARTS//[a-z]/}; do
  director dr "$connections"
  director nat "$connections"
done
