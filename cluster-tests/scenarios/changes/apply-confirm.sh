#!/bin/bash
# A change that is not confirmed is rolled back on time although its leader dies. A confirmed one
# stays, and no other change can come in between.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/changes.sh"

expect "the cluster serves" wait_until 20 serves
edited heavy 's/^weight = 1/weight = 5/'
traffic 30
exits 0 apply on d1 lvs-agent apply --confirm-within 3s --wait "$SCRATCH/heavy.toml"
said "lvs-agent confirm"
expect_eq "the condition" "$(status r1 'any(.conditions[]; .code == "change_unconfirmed")')" true
exits 5 "another change" on d2 lvs-agent apply "$LVS_LAB_CLUSTER"
exits 0 "the same change again" on d2 lvs-agent apply "$SCRATCH/heavy.toml"
said "lvs-agent confirm 2. within"
exits 0 "an edit that is part of it" on d2 lvs-agent server set http/r1 weight=5
said "lvs-agent confirm 2. within"
exits 5 "the same change with --verify" on d2 lvs-agent apply --verify "$SCRATCH/heavy.toml"
said "not confirmed and will be rolled back"
exits 0 confirm on d2 lvs-agent confirm
sleep 4
expect "the confirmed change stays" both weighs r1 5
exits 0 rollback on d2 lvs-agent rollback --wait
undisturbed

edited broken 's/^port = 80/port = 81/'
leader=$(status d1 .cluster.leader)
survivor=$(other "$leader")
# The change is made on the leader if that is a director.
case $leader in d*) via=$leader ;; *) via=d2 ;; esac
start probe on c probe http "http://$VIP/" --every 50 --for 60
now_ms BEGUN
exits 0 "a bad change" on "$via" lvs-agent apply --yes --confirm-within 8s "$SCRATCH/broken.toml"
sleep 2
expect "clients fail" not serves_client
power-off "$leader"
POLL=0.25 expect "the change is rolled back" wait_until 20 has_lab_file "$survivor"
now_ms NOW
expect_ge rollback_ms $((NOW - BEGUN)) 8000
expect_le rollback_ms $((NOW - BEGUN)) 9000
expect "clients are served" wait_until 10 serves_client
end probe && collect probe
expect_le outage_ms "$(value outage_ms "$LINE")" 13000
expect_eq "the last entry" "$(newest "$survivor" '[.revision, .author, .source, .rollback_to] | join(" ")')" "5 lvs-agent unconfirmed 3"
exits 5 "a late confirm" on "$survivor" lvs-agent confirm
said "too late"
exits 0 events on "$survivor" lvs-agent events --kind rules
said "rules-confirmed +revision 2"
said "not confirmed, rollback to 3"
