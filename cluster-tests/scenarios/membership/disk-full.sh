#!/bin/bash
# Disks fill up. Each node raises one condition, starts and serves without free space, stores changes
# while its reserve lasts, and catches up by itself.
# lab: -- it reboots two directors and waits for each condition
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/disk.sh"

codes() { status "$1" '[.conditions[] | select(.severity != "info" and .covered_by == null) | .code] | join(" ")'; }
has_codes() { [ "$(codes "$1")" = "$2" ]; }
is_healthy() { on "$1" lvs-agent health >/dev/null; }

echo "== every disk is full"
traffic 120
before=$(pids d1 d2 r1 r2 r3)
fill d1
expect "the disk is the only condition" wait_until 7 has_codes d2 data_unwritable
show_output on d2 lvs-agent health
for host in d2 r1 r2 r3; do fill $host; done
expect "a drain is stored in the reserve" show_output on d1 lvs-agent drain r1
expect "and so is its end" show_output on d1 lvs-agent enable r1
for host in d1 d2 r1 r2 r3; do on $host rm $DATA/ballast; done

echo "== the leader's reserve runs out"
full=$(status d1 .cluster.leader) && peer=$(other "$full")
exhaust "$full" "$LVS_LAB_CLUSTER"
expect "the others still make changes" eval 'on "$peer" lvs-agent apply "$LVS_LAB_CLUSTER" >/dev/null'
refused "a change on the full node" "disk of $full is full" on "$full" lvs-agent drain r1
sleep 5
expect_eq "the conditions on both directors" "$(codes "$full") $(codes "$peer")" "data_unwritable data_unwritable"
expect "no process has restarted" [ "$(pids d1 d2 r1 r2 r3)" = "$before" ]
expect "the probe was still running" end probe watch
collect probe
expect_eq failed "$(value failed "$LINE")" 0
expect "the active director follows a server's health" follows_health "$(holder)" r3

echo "== it boots without space, and is the last director"
power-off "$full" && power-on "$full"
expect "it programs its kernel" wait_until 15 sends_to_all "$full"
expect "it reports its disk" wait_until 7 problem "$full" "cannot write to the disk"
power-off "$peer"
expect "it takes the VIP" wait_until 5 holds "$full"
figure takeover_ms "$WAITED"
expect "clients are served" wait_until 2 serves_client
expect "it follows a server's health" follows_health "$full" r3
power-on "$peer"

echo "== there is room again"
on "$full" rm $DATA/ballast
expect "the conditions end" wait_until 20 both is_healthy
expect "it has caught up" have_revision "$(status "$peer" .cluster.revision)" "$full"
