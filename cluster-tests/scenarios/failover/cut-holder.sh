#!/bin/bash
# The holder is partitioned from all hosts, then reconnected. It releases the VIP, two MACs never
# answer during the partition, and its return causes no long outage.
# lab: --gate --real-too
. "$(dirname "$0")/../../lib.sh"

first=$(holder)
second=$(other "$first")
start watch watch-holders --every 5 --for 6
start probe on c probe http "http://$VIP/" --every 5 --for 6
sleep 1
mark
cut "$first"
expect "$second takes the VIP" wait_until 3 holds "$second"
figure handover_ms "$WAITED"
expect "$first has released the VIP" wait_until 3 logged "VIP released" "$first"
# The guard locks the code that removes a VIP before it adds one, so it needs no disk read at the
# deadline.
expect_eq "page faults during the removal" "$(value page_faults "$(logged "VIP released" "$first")")" 0
collect probe
expect_le outage_ms "$(value outage_ms "$LINE")" 500
collect watch
figure holders_max "$(value holders_max "$LINE")"
expect_eq "most MACs that answer ARP" "$(value arp_macs_max "$LINE")" 1
# The isolated director receives nothing, so it does not claim the VIP in fallback mode.
expect "$second alone has the VIP" holds "$second"
start probe on c probe http "http://$VIP/" --every 5 --for 6
sleep 1
heal
sleep 1
start after watch-holders --every 5 --for 8
collect probe
expect_le outage_of_its_return_ms "$(value outage_ms "$LINE")" 200
collect after
expect_eq "most MACs that answer ARP afterwards" "$(value arp_macs_max "$LINE")" 1
expect "one director holds the VIP" held
