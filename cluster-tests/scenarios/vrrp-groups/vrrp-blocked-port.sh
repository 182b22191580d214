#!/bin/bash
# With `track_primary = false`, a director stays a VRRP master while the switch blocks its
# port. When the port opens, the other one yields without a word, and clients must still learn the
# remaining master's MAC address.
# lab: --cluster none --packages tcpdump:tcpdump
. "$(dirname "$0")/../../lib.sh"

printf '%s\n' '[vip.vrrp]' 'vrid = 51' 'preempt = false' 'track_primary = false' 'priorities = { d1 = 150, d2 = 100 }' >"$SCRATCH/vrrp"
sed "/^interface = /r $SCRATCH/vrrp" "$LVS_LAB_CLUSTER" >"$SCRATCH/cluster.toml"
form-cluster "$SCRATCH/cluster.toml" || give_up "no cluster"
wait_until 10 holds d1 || give_up "d1 is not the master"
ip link set d1-0 nomaster
both_hold() { [ "$(holder | wc -l)" = 2 ]; }
expect "d2 is a master too" wait_until 15 both_hold
sleep 10
expect "it serves" serves_client
# Open the port just after an advertisement of d2, so that d1 is heard first.
on c timeout 3 tcpdump --immediate-mode -qnc 1 -i eth0 'vrrp' >/dev/null 2>&1
ip link set d1-0 master br0
expect "d2 yields" wait_until 3 holds d1
knows_d1() { on c ip neigh show "$VIP" | grep -qF "$(on d1 cat /sys/class/net/eth0/address)"; }
expect "the client learns of d1" wait_until 5 knows_d1
figure announced_ms "$WAITED"
expect "it is served" wait_until 10 serves_client
