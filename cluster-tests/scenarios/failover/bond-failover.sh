#!/bin/bash
# The active link of the holder's bond fails. The bond needs as long as a lease to replace it, yet
# all connections survive: a group with source NAT stays, and one with direct routing may move.
# A crash still causes a failover.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"

# The directors' addresses are on a bridge above the bond, as on a hypervisor.
for host in d1 d2; do
  ip link add $host-1 type veth peer name eth1 netns $host && ip link set $host-1 master br0 up
  on $host sh -ec "ip addr flush dev eth0 && ip link set eth0 down && ip link set eth0 name eth2
    ip link add bond0 type bond mode active-backup miimon 100 downdelay 200 updelay 200
    ip link set eth2 master bond0 && ip link set eth1 master bond0
    ip link add eth0 type bridge stp_state 0 && ip link set bond0 master eth0 up && ip link set eth0 up
    sysctl -qew net.bridge.bridge-nf-call-iptables=0
    ip addr add $(address $host)/24 dev eth0" || give_up "$host has no bond"
done
sleep 1
vips_alone >"$SCRATCH/vips.toml"
form-cluster "$SCRATCH/vips.toml" >/dev/null || give_up "no cluster"
DIRECT=10.0.0.101
applied "both services" < <(
  group "$VIP" && service web 'port = 80' 'forward = "nat"' 'source_nat = true' "addresses = [\"$VIP\"]" && server r1 && server r2
  { group $DIRECT && service direct 'port = 80' "addresses = [\"$DIRECT\"]" && server r3; } | sed 's/"web"/"direct"/'
)
wait_until 20 serves_client || give_up "the VIP does not serve"
active=$(holder)

for turn in 1 2 3 4; do
  port=$active-1
  [ "$(on "$active" cat /sys/class/net/bond0/bonding/active_slave)" = eth1 ] || port=$active-0
  [ "$(holder $DIRECT)" = "$active" ] || on d1 lvs-agent switchover direct --to "$active" --wait >/dev/null
  start direct on c probe tcp "$DIRECT:80" --connections 6 --every 50 --timeout 3000 --for 4
  start open on c probe tcp "$VIP:80" --connections 6 --every 50 --timeout 3000 --for 4
  sleep "0.5$turn"
  ip link set "$port" down
  collect open
  expect_eq "$port fails: connections that survive" "$(value alive "$LINE")" 6
  collect direct
  expect_eq "$port fails: forwarded connections that survive" "$(value alive "$LINE")" 6
  expect "the VIP stays" holds "$active"
  ip link set "$port" up
  sleep 1
done

power-off "$active"
expect "a crash moves the VIP" wait_until 3 holds "$(other "$active")"
expect "which serves" wait_until 5 serves_client
