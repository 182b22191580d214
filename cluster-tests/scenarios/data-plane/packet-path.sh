#!/bin/bash
# In steady state, clients' packets pass only the chains that docs/internals/dataplane.md lists, and
# no packet socket: on the active director, the standby, a DR server and a NAT server.
# lab: --both-kernels --packages nft:nftables
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/nat.sh"
. "$(dirname "$0")/../../lib/nftables.sh"

NODES="d1 d2 r1"
for host in c $NODES; do add_v6_address $host; done
rules() { # dr|nat
  nat_group web 100
  printf '[[service]]\nname = "http"\nvip = "web"\nport = 80\nforward = "%s"\ncheck = { type = "http", interval = "1s" }\n' "$1"
  for family in 4 6; do printf '[[service.server]]\nname = "v%s"\naddress = "%s"\nnode = "r1"\n' $family "$(address_in $family 21)"; done
}
# The kernel traces the client's connections through every chain.
for host in $NODES; do
  on "$host" nft -f - <<END
table inet trace {
  chain in { type filter hook prerouting priority -2000; tcp sport 20000-20099 meta nftrace set 1; tcp dport 20000-20099 meta nftrace set 1; }
  chain out { type filter hook output priority -2147483648; tcp dport 20000-20099 meta nftrace set 1; }
}
END
done
PORT=20000
# request FAMILY: traces one request on every node.
request() {
  local host
  for host in $NODES; do start "trace.$host" on "$host" nft monitor trace; done
  sleep 0.2
  expect "a request over IPv$1" on c curl -sf -m 1 -o /dev/null --local-port $((PORT += 1)) "http://$(at "$1" 100)/"
  sleep 0.2
  for host in $NODES; do end "trace.$host"; done
}
# passed HOST: the agent's base chains in that trace.
passed() {
  on "$1" nft -j list chains | jq -r '.nftables[].chain | select(.hook) | "\(.family) \(.table) \(.name)"' | grep lvs-agent |
    while read -r chain; do ! grep -qF " $chain " "$SCRATCH/trace.$1" || echo "$chain"; done |
    sed -E 's/^[^ ]* lvs-agent-?([a-z]*)[^ ]* +/\1:/; s/^://' | sort | xargs
}
# steady WHEN IPV4_CHAINS IPV6_CHAINS SERVER_CHAINS
steady() {
  local active family host chains=([4]=$2 [6]=$3)
  active=$(holder)
  for family in 4 6; do
    request "$family"
    expect_eq "$1, IPv$family: chains on the active director" "$(passed "$active")" "${chains[family]}"
    expect_eq "$1, IPv$family: chains on the standby" "$(passed "$(other "$active")")" ""
    expect_eq "$1, IPv$family: chains on the server" "$(passed r1)" "$4"
  done
  expect_eq "$1: rules in the fence" "$(on "$active" nft list chain ip lvs-agent fence | grep -c drop)" 1
  # An occasional probe for neighbour discovery waits 150 ms for a second answer.
  for host in $NODES; do expect "$1: $host has no packet socket for over a second" wait_until 3 has_no_tap "$host"; done
}
has_no_tap() { [ "$(taps "$1")" = 0 ]; }
has_no_bypass() { held && ! on "$(holder)" nft list tables | grep -q lvs-agent-probe; }

rules dr >"$SCRATCH/dr.toml"
nat_applied "$SCRATCH/dr.toml" || give_up "DR is not applied"
expect "the holder has no chains for probes" wait_until 15 has_no_bypass
steady DR "fence local:relay local:requests sync:forged" "fence local:requests nd:fence" refusals:replies

former=$(holder)
rules nat >"$SCRATCH/nat.toml"
nat_applied "$SCRATCH/nat.toml" || give_up "NAT is not applied"
expect "the VIP moves" show_output on d1 lvs-agent switchover web --wait
expect "the new holder removes the chains for its probes" wait_until 15 has_no_bypass
steady NAT "fence sync:forged" "fence nd:fence" "refusals:replies reply:postrouting reply:prerouting reply:responses reply:unmark-output"
expect_eq "hooks of the former holder's fence" "$(for table in 'ip lvs-agent' 'ip6 lvs-agent' 'ip6 lvs-agent-nd'; do on "$former" nft list table "$table"; done | grep -c hook)" 0
