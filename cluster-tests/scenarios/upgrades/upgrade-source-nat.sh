#!/bin/bash
# Directors of commit 0badd444 with source_nat by IPv4 and NAT by IPv6 are upgraded under traffic,
# and end as if the new build had set them up.
# lab: --cluster none --alone --released 0badd444 --packages nft:nftables,socat:socat
. "$(dirname "$0")/../lib.sh"
. "$(dirname "$0")/../lib/services.sh"

# The lab starts the program at this path.
agent=$(readlink -f "$(command -v lvs-agent)")
mv "$agent" "$agent.new" && cp "$LVS_LAB_RELEASED_0badd444" "$agent" || give_up "the released binary cannot be put in place"
for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
{
  group "$VIP" $V6
  service masqueraded 'port = 80' 'forward = "nat"' 'source_nat = true' "addresses = [\"$VIP\"]" && server r1 && server r2
  service six 'port = 80' 'forward = "nat"' "addresses = [\"$V6\"]" && server6 r1
  service tunnel 'port = 7' 'forward = "tun"' "addresses = [\"$VIP\"]" && server r3
} >"$SCRATCH/rules.toml"
state() {
  on "$1" sysctl -n net.ipv4.vs.{conntrack,conn_reuse_mode} net.ipv6.conf.{all,default,eth0}.forwarding net.ipv6.conf.eth0.accept_ra | xargs
}
state_is() { [ "$(state "$1")" = "$2" ]; }
forwarding() { on "$1" grep -r . /proc/sys/net/ipv{4,6}/conf --include forwarding --include accept_ra | sort; }
at_boot=$(forwarding d1)
group "$VIP" $V6 >"$SCRATCH/vips.toml"
form-cluster "$SCRATCH/vips.toml" >/dev/null || give_up "no cluster"
applied "the old build" <"$SCRATCH/rules.toml"
expect_eq "conntrack, conn_reuse_mode, forwarding and accept_ra by the old build" "$(state d1)" "1 3 1 1 1 2"

start four on c probe http "http://$VIP/" --every 10 --for 200
start six on c probe http "http://[$V6]/" --every 10 --for 200
mv "$agent.new" "$agent"
is_back() { [ "$(status "$1" 'all(.nodes[]; .reachable) and (.vips[0] | (.could_hold | length) == 1 and .less_fit == [])')" = true ]; }
for host in r3 "$(other "$(holder)")" "$(holder)"; do
  stop-agent "$host" && start-agent "$host"
  expect "$host is back" wait_until 30 is_back "$host"
done
for host in d1 d2; do
  expect "$host is in the new state" wait_until 5 state_is $host "0 3 1 0 0 1"
  expect "$host has the new table" on $host sh -c 'nft list table ip lvs-agent-nat | grep -q @masqueraded'
done
expect "r3 clamps after NAT" on r3 sh -c 'nft list table ip lvs-agent-mss-eth0 | grep -q "hook postrouting"'
sleep 1
expect "the requests ran to the end" end four six
for family in four six; do
  collect $family
  expect_eq "$family: failed requests" "$(value failed "$LINE")" 0
done

applied "no service" <"$SCRATCH/vips.toml"
expect_eq "differences from boot in forwarding and accept_ra" "$(diff <(echo "$at_boot") <(forwarding d1))" ""
expect_eq "tables that are left" "$(on d1 nft list tables | grep -c lvs-agent-nat)" 0
