#!/bin/bash
# A group has an address on a second network. When the switch stops carrying that network to the
# standby, `status` blames the standby and planned moves avoid it. When it happens to the holder, the
# group moves once. A network without hosts moves nothing. All this holds for leases and for VRRP.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"

GATEWAY=10.20.0.1
ip link add br1 type bridge && ip link set br1 up
for host in c d1 d2; do
  ip link add $host-1 type veth peer name eth1 netns $host && ip link set $host-1 master br1 up
  ip -n $host address add "10.20.0.$(address $host | sed 's/.*[.]//')/24" dev eth1 && ip -n $host link set eth1 up
done
# The directors' third interfaces lead nowhere.
for host in d1 d2; do
  ip link add $host-2 type veth peer name eth2 netns $host && ip link set $host-2 up && ip -n $host link set eth2 up
done
group() { printf '%s\n' '[[vip]]' 'name = "web"' 'interface = "eth0"' "addresses = [\"$VIP\", \"$GATEWAY dev eth1\"$1]" "$2" >"$SCRATCH/cluster.toml"; }
unplug() { ip link set "$1-1" nomaster; }
plug() { ip link set "$1-1" master br1; }
reaches_gateway() { on c ping -qc 1 -W 0.5 $GATEWAY >/dev/null; }
blames() { less_fit d1 | grep -qE "^$1 [0-9]+ [^;]*on $2\$"; }

for mode in '' 'vrrp = { vrid = 51 }'; do
  echo "== ${mode:-lease}"
  group '' "$mode"
  form-cluster --hosts d1,d2,r1 "$SCRATCH/cluster.toml" >/dev/null || give_up "no cluster"
  wait_until 10 reaches_gateway || give_up "the gateway does not answer"
  active=$(holder) && standby=$(other "$active")

  unplug "$standby"
  expect "status blames the standby" wait_until 20 blames "$standby" eth1
  expect "and nothing else" not problem d1 'no host answers'
  expect "maintenance is refused" not on "$active" lvs-agent maintenance on --strict
  expect "so is a switchover" not on "$active" lvs-agent switchover web
  expect "the group has stayed" holds "$active"
  plug "$standby"
  expect "the standby recovers" wait_until 20 sees_all_fit d1

  unplug "$active"
  wait_until 10 holds "$standby"
  expect_le "${mode:+vrrp_}handover_ms" "$WAITED" 10000
  expect "the gateway answers again" wait_until 3 reaches_gateway
  expect "the group does not return" not wait_until 15 holds "$active"
  expect "status blames the former holder" blames "$active" eth1
  plug "$active"
  expect "it recovers" wait_until 20 sees_all_fit d1

  active=$(holder)
  group ', "10.30.0.1/24 dev eth2"' "$mode"
  expect "a network without hosts is added" on d1 lvs-agent apply --yes "$SCRATCH/cluster.toml"
  expect "it moves nothing" not wait_until 20 holds "$(other "$active")"
  forget_all
done
