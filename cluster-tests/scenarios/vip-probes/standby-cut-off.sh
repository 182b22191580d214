#!/bin/bash
# The standby loses the VIP's network but keeps its carrier. It gets no ARP reply and abstains, so the
# active director keeps the VIP and its old connections. If that one loses the network, the VIP moves.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"

FRONT=10.0.1.100
ip link add br1 type bridge stp_state 0 forward_delay 0 && ip link set br1 up
for host in c d1 d2; do
  ip link add "$host-1" type veth peer name eth1 netns "$host" && ip link set "$host-1" master br1 up
  ip -n "$host" link set eth1 up && ip -n "$host" addr add "10.0.1.$(address $host | sed "s/.*[.]//")/24" dev eth1
done
for host in d1 d2; do on $host sed -i '/^interface = /d' /etc/lvs-agent/agent.toml; done
# The client is also the gateway of that network.
for host in d1 d2; do ip -n $host route add 192.0.2.0/24 via 10.0.1.10; done
SERVICE_ADDRESSES="\"$FRONT\""
group $FRONT | sed s/eth0/eth1/ >"$SCRATCH/vips.toml"
form-cluster "$SCRATCH/vips.toml" >/dev/null || give_up "no cluster"
applied "source NAT" < <(cat "$SCRATCH/vips.toml" && service web 'port = 80' 'forward = "nat"' 'source_nat = true' 'check = { type = "tcp" }' && server r1 && server r2)
is_ok() { on r1 lvs-agent health >/dev/null; }
POLL=1 wait_until 20 is_ok && sleep 5 || give_up "the cluster is not healthy: $(problems d1)"
active=$(holder $FRONT) standby=$(other "$(holder $FRONT)")

start open on c probe tcp "$FRONT:80" --connections 6 --every 100 --timeout 3000 --for 300
sleep 1
mark
ip link set "$standby-1" nomaster
abstains() { status r1 '.services[].vip_probe.reason' | grep -q "^$standby .*no ARP reply"; }
expect "the standby abstains" wait_until 10 abstains
sleep 10
ip link set "$standby-1" master br1
POLL=1 expect "it ends with the repair" wait_until 30 is_ok
expect "the VIP has never moved" not logged "VIP acquired" "$standby"
end open && collect open
expect_eq "connections that survive" "$(value alive "$LINE")" 6
expect_eq "the holder" "$(holder $FRONT)" "$active"

echo "== The holder's port moves to a VLAN with other hosts, while its servers retransmit"
probe_passes() { [ "$(status r1 '.services[].vip_probe.state')" = passing ]; }
expect "the probe passes again" wait_until 5 probe_passes
ip link add br2 type bridge stp_state 0 forward_delay 0 && ip link set br2 up
ip link add r3-1 type veth peer name eth1 netns r3 && ip link set r3-1 master br2 up
on r3 sh -c 'ip link set eth1 up && ip addr add 10.0.2.23/24 dev eth1'
start chatter on r3 probe http http://10.0.2.1/ --every 200 --timeout 500 --for 300
# Responses are under way when the port moves.
on r1 tc qdisc add dev eth0 root netem delay 40ms
start open on c probe tcp "$FRONT:80" --connections 20 --every 10 --timeout 3000 --for 300
sleep 2
ip link set "$active-1" master br2
has_moved() { [ "$(holder $FRONT)" = "$standby" ]; }
expect "the VIP moves" wait_until 6 has_moved
end open chatter
