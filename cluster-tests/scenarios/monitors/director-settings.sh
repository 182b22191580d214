#!/bin/bash
# Faults of a director's own machine that no probe sees are named: a lost default route, which also
# moves a NAT group, a small MTU, strict rp_filter, a program that keeps deleting a service, deleted
# data, and a lost address.
# lab: --cluster none --real-servers 2 -- six faults, one after another
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/router.sh"

routes_to_router() { for host in d1 d2 r1 r2; do on $host ip route replace default via 10.0.0.1; done; }
router_setup
sed -e '/^name = "r3"/,$d' -e 's/^forward = "dr"/forward = "nat"/' "$LVS_LAB_CLUSTER" | sed '$d' >"$SCRATCH/cluster.toml"
form-cluster --hosts d1,d2,r1,r2 "$SCRATCH/cluster.toml" || give_up "no cluster"
serves_far() { ip netns exec far curl -sfm 1 "http://$VIP/" >/dev/null; }
has() { status "$1" '.conditions[] | select(.covered_by == null) | .code' | grep -qx "$2"; }
is_healthy() { on r1 lvs-agent health >/dev/null; }
POLL=0.5
expect "a distant client is served" wait_until 10 serves_far
expect "health is OK" wait_until 20 is_healthy
sleep 3

first=$(holder) && second=$(other "$first")
on "$first" ip route del default
expect "the group leaves a director without its default route" wait_until 15 holds "$second"
expect "the client is served" wait_until 5 serves_far
expect "the route is named" wait_until 5 problem r1 'default route is gone'
routes_to_router
expect "health is OK again" wait_until 20 is_healthy

on "$first" ip link set eth0 mtu 1400
expect "a standby's small MTU is named" wait_until 10 problem r1 "node $first drops large packets"
on "$first" ip link set eth0 mtu 1500
expect "health is OK again" wait_until 10 is_healthy

on "$second" sh -ec 'ip link add other type veth peer name other-end && ip link set other up && ip link set other-end up
  ip addr add 172.16.0.2/24 dev other && ip route replace default via 172.16.0.1 && sysctl -qw net.ipv4.conf.eth0.rp_filter=1'
start refused ip netns exec far probe http "http://$VIP/" --every 200 --for 12 --timeout 200
expect "strict rp_filter is named" wait_until 12 has r1 clients_filtered
collect refused
routes_to_router

for _ in 1 2 3; do on "$first" ipvsadm -D -t "$VIP:80" && wait_until 10 sends_to "$first" r1; done
expect "a program that keeps deleting a service is named" wait_until 10 has r1 kernel_contested

on "$second" sh -c 'rm -rf /var/lib/lvs-agent/*'
expect "deleted data is named" wait_until 15 has r1 data_deleted

on "$first" sh -c "ip addr del $(address "$first")/24 dev eth0 && ip addr add 10.0.0.77/24 dev eth0"
expect "a lost address is named" wait_until 10 has "$first" node_address_lost
sleep 3
expect "recovery is not advised" not has "$first" no_quorum
