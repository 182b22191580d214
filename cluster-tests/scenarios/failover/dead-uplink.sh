#!/bin/bash
# The VIP is on a bridge that keeps its carrier when its uplink dies, and the cluster has a network of
# its own. The director then reaches nobody there, and hands the VIP over without a track.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"

# The VIP's network is a second LAN. A guest's port keeps each director's bridge up.
on c ip link add front type bridge
on c ip addr add 10.0.1.10/24 dev front && on c ip link set front up
for host in d1 d2; do
  ip -n $host link add uplink type veth peer name $host netns c
  on c ip link set $host master front up
  on $host sh -e <<SETUP
sed -i '/^interface = /d' /etc/lvs-agent/agent.toml
ip link add front type bridge && ip link add guest type veth peer name inside
for port in uplink guest; do ip link set \$port master front up; done
ip addr add 10.0.1.1${host#d}/24 dev front && ip link set inside up && ip link set front up
SETUP
  (on $host web $host 80 >/dev/null 2>&1 &)
done
printf '%s\n' '[[vip]]' 'name = "web"' 'addresses = ["10.0.1.100"]' 'interface = "front"' >"$SCRATCH/cluster.toml"
form-cluster "$SCRATCH/cluster.toml" || give_up "no cluster"
served_by() { [ "$(on c curl -s -m 0.2 http://10.0.1.100/)" = "$1" ]; }
wait_until 10 holder 10.0.1.100 && sleep 3

for round in first second; do
  from=$(holder 10.0.1.100) && to=$(other "$from")
  expect "$round: $from serves" served_by "$from"
  on c ip link set "$from" down
  expect "$round: $to takes over" wait_until 5 served_by "$to"
  figure "${round}_failover_ms" "$WAITED"
  expect "$round: status gives the reason" wait_until 10 problem "$to" 'no other host responds on front'
  on c ip link set "$from" up
  expect "$round: $from recovers" wait_until 15 not problem "$to" 'no other host responds'
done
