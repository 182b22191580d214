#!/bin/bash
# A call to the VIP reaches a server in rotation: from the active director, a standby and a real
# server that all serve it, with every forwarding method, in and out of rotation. Open calls survive.
# lab: --both-kernels --cluster none --real-servers 2 --packages nft:nftables
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"

MACHINES=(d1 d2 r1 r2)
for host in c "${MACHINES[@]}"; do add_v6_address $host && on $host sysctl -qw net.ipv4.conf.all.rp_filter=1; done
for host in d1 d2; do
  on $host sed -i 's/^roles = .*/roles = ["director", "real-server"]/' /etc/lvs-agent/agent.toml
  start web-$host on $host web $host 80 7
done
group "$VIP" $V6 >"$SCRATCH/cluster.toml"
form-cluster "$SCRATCH/cluster.toml" || give_up "no cluster"
rules() {
  local host
  group "$VIP" $V6
  service http 'port = [7, 80]' 'check = { type = "tcp", port = 80 }' "$@"
  for host in "${MACHINES[@]}"; do server "$host" && server6 "$host" | sed 's/::2d/::1/'; done
}
# calls HOST VIP: prints the servers that answer eight calls, and "failed" if one does not.
calls() {
  local line && line=$(on "$1" probe http "http://$2/" --every 10 --for 0.08 --timeout 300)
  { value servers "$line" | tr , '\n' | cut -d : -f 1 | grep -vx -- -; [ "$(value failed "$line")" = 0 ] || echo failed; } | xargs
}
avoids() { local answers && answers=$(calls "$1" "$2") && echo "  $1 calls $2: $answers" && [[ $answers != *failed* && $answers != *$3* ]]; }
agent() { show_output on d1 lvs-agent "$@" >/dev/null || give_up "lvs-agent $*"; }
hold() { start "$1-4" on "$2" probe tcp "$VIP:7" --every 100 --for 600 && start "$1-6" on "$2" probe tcp "[$V6]:7" --every 100 --for 600; }
survived() {
  local name
  for name in "$1"-{4,6}; do end "$name" && collect "$name" && expect_eq "$2: the call $name" "$(value end "$LINE")" alive; done
}
tables() { on "$1" nft list tables | grep -c lvs-agent-local; }

for method in dr tun nat source_nat; do
  case $method in
    source_nat) rules 'forward = "nat"' 'source_nat = true' ;;
    *) rules "forward = \"$method\"" ;;
  esac >"$SCRATCH/cluster.toml"
  applied $method <"$SCRATCH/cluster.toml"
  active=$(holder) && standby=$(other "$active")
  for host in "$active" "$standby" r1; do
    for vip in "$VIP" "[$V6]"; do expect "$method: $host calls in rotation" avoids "$host" "$vip" nobody; done
    hold before "$host" && sleep 0.3
    agent drain "$host" "$host-v6" && sleep 0.7
    for vip in "$VIP" "[$V6]"; do expect "$method: $host calls while drained" avoids "$host" "$vip" "$host"; done
    hold during "$host" && sleep 0.3
    agent enable "$host" "$host-v6" && sleep 1
    for vip in "$VIP" "[$V6]"; do expect "$method: $host calls again" avoids "$host" "$vip" nobody; done
    survived before "$method: $host" && survived during "$method: $host"
  done
done

applied dr < <(
  rules && service other 'port = 8080' 'forward = "nat"' 'source_nat = true' 'check = { type = "tcp" }' "addresses = [\"$VIP\"]"
  for host in "${MACHINES[@]}"; do server "$host" 'port = 80'; done
)
for host in "$active" "$standby" r1; do expect "$host calls a port that source NAT maps" avoids "$host" "$VIP:8080" nobody; done
rules | agent apply --yes --prune --wait -
expect "a server that has never called needs no rules" wait_until 10 eval '[ "$(tables r2)" = 0 ]'
agent maintenance on "$standby" && sleep 1
expect "a standby calls in maintenance" avoids "$standby" "$VIP" "$standby"
agent maintenance off "$standby"
crash-web r2 && sleep 2
expect "a failed server calls" avoids r2 "$VIP" r2
stop-agent r2 && start-web r2
expect "it returns without its agent" wait_until 10 sends_to "$active" r2
for vip in "$VIP" "[$V6]"; do expect "the director may send its calls back" avoids r2 "$vip" nobody; done
expect "and does" eval '[[ $(calls r2 "$VIP") = *r2* ]]'
start-agent r2 && wait_until 20 settled && sleep 2
flows() { on r2 nft list set ip "lvs-agent-local-$(address r2)" flows; }
expect_eq "path probes that count as calls" "$(flows | grep -c '\. 7402 ')" 0
on r2 nft "flush set ip lvs-agent-local-$(address r2) flows; flush set ip6 lvs-agent-local-2001.db8..22 flows"
# An idle real server compares its kernel every 10 s.
expect "the rules go with the last call" wait_until 12 eval '[ "$(tables r2)" = 0 ]'

echo "== Without nftables"
# The kernel refuses the agent's table while another process owns one of that name.
{ echo "add table ip lvs-agent-local-$(address r2) { flags owner; }" && sleep 60; } | on r2 nft -i >/dev/null &
wait_until 5 eval '[ "$(tables r2)" = 1 ]' || give_up "the other process has no table"
agent drain r2
expect "health warns" wait_until 10 problem d1 'programs on this node reach its own server'
expect_eq "its calls stay" "$(calls r2 "$VIP")" r2
agent enable r2
start role on r1 web r1 9000
{ group "$VIP" $V6 && service http 'port = 80' 'check = { type = "tcp", port = 9000, selects_role = true }' "addresses = [\"$VIP\"]" && server r1 && server r2; } >"$SCRATCH/cluster.toml"
agent apply --yes --prune "$SCRATCH/cluster.toml"
expect "a standby's calls are refused" wait_until 10 problem d1 'programs on this node are refused'
expect_eq "none reaches it" "$(calls r2 "$VIP")" failed
end role && start role on r2 web r2 9000
expect "as the primary it calls itself" wait_until 10 eval '[ "$(calls r2 "$VIP")" = r2 ]'
expect_eq "the server of its clients" "$(calls c "$VIP")" r2
expect_eq "its first policy rules" "$(on r2 ip rule show priority 0 | xargs)" "0: from all lookup local"
