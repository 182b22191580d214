#!/bin/bash
# `kill -9` of the holder's guard and worker: two MACs never answer ARP, the outage is short, and
# the VIP stays on the other director.
# lab: --gate --real-too
. "$(dirname "$0")/../../lib.sh"

# In real time the sampler cannot keep up with 2 ms.
every=2
[ "$LVS_LAB_TIME" = virtual ] || every=20
first=$(holder)
# A kernel without the fence, such as Debian's User-Mode Linux, expires the address only in whole
# seconds. Both directors may answer until then (docs/internals/lease.md).
no_fence=$(status "$first" .no_fence)
start probe on c probe http "http://$VIP/" --every 5 --for 5
start whole watch-holders --every $every --arp-every $every --for 5
sleep 1
# shellcheck disable=SC2046
kill -9 $(agent-pids "$first" | cut -d' ' -f2)
collect probe
expect_le outage_ms "$(value outage_ms "$LINE")" "$([ "$no_fence" = null ] && echo 50 || echo 2000)"
figure failed_requests "$(value failed "$LINE")"
collect whole
if [ "$no_fence" = null ]; then expect_eq "most MACs that answer ARP" "$(value arp_macs_max "$LINE")" 1; else echo "arp_macs_max is not looked at: $no_fence"; fi
figure addresses_max_at_once "$(value holders_max "$LINE")"
start after watch-holders --for 20
collect after
expect_eq "most MACs that answer ARP afterwards" "$(value arp_macs_max "$LINE")" 1
expect_eq "the host that answers ARP" "$(value arp "$LINE" | sed 's/:.*//')" "$(other "$first")"
expect_eq "most holders at a time" "$(value holders_max "$LINE")" 1
expect_eq "changes of holder" "$(value changes "$LINE")" 0
