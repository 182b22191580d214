#!/bin/bash
# Both directors are partitioned from all agents including each other, then only from the other
# agents. The holder keeps the VIP in fallback mode.
# lab: --cluster none --real-servers 6 -- nine agents run
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/agents-lan.sh"

agents_lan || give_up "no cluster on a network of its own"
without_agents_network alone 0 d1 d2
expect "five nodes vote again" wait_until 30 five_vote
# The directors reach each other, but no other voter.
without_agents_network together 50 r1 r2 r3
expect "five nodes vote again" wait_until 30 five_vote

# Only one director is partitioned. The other keeps or takes the lease, and the first sees by ARP
# that the VIP is in use.
first=$(holder) second=$(other "$(holder)")
watching 6
sleep 1
agents_cut "$first"
collect watch
expect_eq "most MACs that answer ARP with one director left" "$(value arp_macs_max "$LINE")" 1
collect probe
expect_le outage_ms_one_alone "$(value outage_ms "$LINE")" 600
expect "$second holds the VIP" holds "$second"
expect "by a lease" mode_is "$second" lease
watching 3
sleep 1
agents_heal
collect watch
expect_eq "changes of holder when the other returns" "$(value changes "$LINE")" 0
collect probe
expect_eq "failed requests when the other returns" "$(value failed "$LINE")" 0
