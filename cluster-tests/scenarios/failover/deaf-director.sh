#!/bin/bash
# A director that can send but not receive never claims the VIP, and gives up one that it holds. A
# lone director still claims it when the only other host is a client that it does not know.
# lab: --cluster none -- it waits out three faults and a reboot
. "$(dirname "$0")/../../lib.sh"

V6=2001:db8::100
deafen() { local host && for host in c d1 d2 r1; do [ $host = "$1" ] || cut --one-way $host "$1"; done; }
client_sends_to() { on c ip neigh show "$VIP" | grep -q "$(on "$1" cat /sys/class/net/eth0/address)"; }
has_v6() { on "$1" ip -o -6 address | grep -q " $V6/"; }

for host in r2 r3; do power-off $host; done
for host in c d1 d2; do add_v6_address $host; done
{
  printf '[[vip]]\nname = "%s"\naddresses = ["%s"]\ninterface = "eth0"\n' web "$VIP" six $V6
  printf '[[service]]\nname = "http"\nvip = "web"\nport = 80\n'
  printf 'server = [{ name = "r1", address = "%s" }]\n' "$(address r1)"
} >"$SCRATCH/cluster.toml"
form-cluster --hosts d1,d2,r1 "$SCRATCH/cluster.toml" || give_up "no cluster"
wait_until 10 serves_client || give_up "no service"
first=$(holder) second=$(other "$(holder)")

mark
start probe on c probe http "http://$VIP/" --every 20 --for 3
deafen "$second"
collect probe
expect_eq "failed requests with a deaf standby" "$(value failed "$LINE")" 0
expect "the deaf standby claims nothing" not logged "VIP acquired" "$second"
expect "it logs why" wait_until 2 logged "no host responds on the VIP's network" "$second"
heal
expect "the cluster is healthy again" wait_until 20 eval 'on "$second" lvs-agent health >/dev/null'

mark
start probe on c probe http "http://$VIP/" --every 20 --for 3 --timeout 200
sleep 0.2
deafen "$first"
collect probe
expect_le outage_ms_with_a_deaf_holder "$(value outage_ms "$LINE")" 500
expect "$second has taken over" eval 'holds "$second" && client_sends_to "$second"'
expect "$first does not claim the VIP back" not logged "VIP acquired in fallback mode" "$first"
expect_eq "the holders in $second's status" "$(status "$second" '[.vips[].holders[]] | unique | join(" ")')" "$second"
expect "no alarm about a second holder" not problem r1 "more than one node"
heal

# Without a quorum, the fallback holder goes deaf. To claim the VIP, it must know a live host.
on c arping -q -c 1 -w 1 -I eth0 "$(address "$second")"
power-off r1
power-off "$first"
expect "$second holds the VIP in fallback mode" wait_until 3 logged "holding the VIP in fallback mode.*web" "$second"
deafen "$second"
expect "deaf, it releases the VIP" wait_until 2 logged "nothing is received on the VIP's network" "$second"
sleep 0.5
expect_eq "holders while deaf" "$(holder)" ""

# It restarts alone with a client, and has no gateway.
heal
power-off "$second"
on c ip neigh flush all
power-on "$second"
add_v6_address "$second"
expect "alone, it claims the IPv6 VIP" wait_until 10 has_v6 "$second"
on c arping -q -c 1 -w 1 -I eth0 "$VIP"
expect "and the IPv4 VIP, once the client asks for it" wait_until 2 holds "$second"
mark
sleep 2
expect "and keeps them on a quiet network" not logged "VIP released" "$second"
