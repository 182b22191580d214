#!/bin/bash
# Clients (on a VLAN) and servers are on separate networks. The VIP and the servers' gateway address
# are on two interfaces of one director, and move together when either link fails. A foreign host
# that answers for the gateway is reported.
. "$(dirname "$0")/../../lib.sh"

# The clients' VLAN. Servers reach it only through the gateway address.
OUTER=10.0.1.100 INNER=10.0.0.99
ip link add br1 type bridge stp_state 0 forward_delay 0 mcast_snooping 0 && ip link set br1 up
for host in c d1 d2; do
  ip link add "$host-1" type veth peer name eth1 netns "$host" && ip link set "$host-1" master br1 up
  ip -n "$host" link set eth1 up && ip -n "$host" link add link eth1 name eth1.100 type vlan id 100 && ip -n "$host" link set eth1.100 up
  ip -n "$host" addr add "10.0.1.$(address $host | sed "s/.*[.]//")/24" dev eth1.100 || give_up "no VLAN on $host"
done
{
  printf '[[vip]]\nname = "web"\ninterface = "eth1.100"\naddresses = ["%s", "%s dev eth0"]\n' $OUTER $INNER
  printf '[[service]]\nname = "http"\nvip = "web"\naddresses = ["%s"]\nport = 8080\nscheduler = "rr"\nforward = "nat"\n' $OUTER
  printf '[service.check]\ntype = "http"\npath = "/"\ninterval = "500ms"\n'
  for n in 1 2 3; do printf '[[service.server]]\nname = "r%d"\naddress = "10.0.0.2%d"\nport = 80\n' $n $n; done
} >"$SCRATCH/inner.toml"
# It is refused until a director has reported the new interface.
wait_until 2 show_output on d1 lvs-agent apply --prune "$SCRATCH/inner.toml" || give_up "no group on two interfaces"

URL=http://$OUTER:8080/
answers() { on c curl -sf -m 0.3 -o /dev/null "$URL"; }
serves_outer() { answers && answers && answers; }
expect "clients are served through the gateway" wait_until 20 serves_outer
on_one() { [ "$(holder $OUTER)" = "$1" ] && [ "$(holder $INNER)" = "$1" ]; }
first=$(holder $OUTER) second=$(other "$(holder $OUTER)")
expect "both addresses are on $first" on_one "$first"
place() { on "$first" ip -o addr show "$1" | grep -q "inet $2/32"; }
expect "the VIP is on eth1.100" place eth1.100 $OUTER
expect "the gateway address is on eth0" place eth0 $INNER
shows_interface() { on "$second" lvs-agent status | grep -q "$INNER on eth0"; }
expect "status reports where it is" shows_interface
verified() { on "$first" lvs-agent verify >"$SCRATCH/verified"; }
expect "verify finds no problem" wait_until 10 verified

# moves NAME BOUND COMMAND…: after COMMAND, the other director takes both addresses.
moves() {
  local from to
  from=$(holder $OUTER) to=$(other "$(holder $OUTER)")
  could() { status "$from" '.vips[0].could_hold | join(" ")' | grep -qw "$to" && fitness_is "$from" ""; }
  expect "$1: $to could take the group" wait_until 20 could
  start probe on c probe http "$URL" --every 5 --for 3
  sleep 1
  "${@:3}" "$from"
  collect probe
  expect_le "$1: outage (ms)" "$(value outage_ms "$LINE")" "$2"
  expect "$1: both addresses are on $to" on_one "$to"
}
cut_outer() { ip link set "$1-1" down; }
moves "outer link cut" 330 cut_outer
ip link set "$first-1" up
cut_inner() { ip link set "$1-0" down; }
moves "inner link cut" 400 cut_inner
ip link set "$second-0" up
moves "power off" 400 power-off

# A foreign host with the gateway address would receive the servers' responses.
MAC=02:00:0a:00:00:42
ip netns add stranger && ip link add stranger-0 type veth peer name eth0 address $MAC netns stranger && ip link set stranger-0 master br0 up
ip -n stranger addr add $INNER/32 dev eth0 && ip -n stranger link set eth0 up
named() { problem r1 "$INNER of VIP group web, active on $second, is also answered by $MAC, which is not a cluster member"; }
expect "status names a foreign host that answers for the gateway" wait_until 20 named
