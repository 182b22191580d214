#!/bin/bash
# One director loses its path to r1. r1 stays up for the cluster, and that director stops using it
# after three seconds.
# lab: --gate --real-too
. "$(dirname "$0")/../../lib.sh"

director=$(holder)
partner=$(other "$director")
start probe on c probe http "http://$VIP/" --every 10 --for 12 --log "$LVS_LAB_LOG/probe.log"
sleep 1
cut "$director" r1
expect "$director excludes r1" wait_until 10 not sends_to "$director" r1
expect_ge grace_ms "$WAITED" 3000
expect_le exclusion_ms "$WAITED" 6000
for _ in 1 2 3 4 5; do
  sleep 1
  sends_to "$partner" r1 || give_up "$partner has isolated r1, which it can reach"
done
expect_eq "r1's state for the cluster" "$(status "$partner" '.services[0].servers[] | select(.name == "r1") | .state')" in
start after on c probe http "http://$VIP/" --every 10 --for 2 --log "$LVS_LAB_LOG/after.log"
collect after
expect_eq "failed requests once excluded" "$(value failed "$LINE")" 0
told() { on "$partner" lvs-agent events --json --kind server-left-out,server-taken-in 2>/dev/null | jq -r '.node + " " + .kind + " " + .subject'; }
tells() { told | grep -qx "$1"; }
expect "the other nodes see that $director excludes r1" wait_until 5 tells "$director server-left-out http/r1"
heal
expect "$director sends to r1 again" wait_until 10 sends_to "$director" r1
expect "the recovery is an event too" wait_until 5 tells "$director server-taken-in http/r1"
collect probe
figure failed_requests "$(value failed "$LINE")"
# Print any failed requests, for diagnosis.
grep -v " ok" "$LVS_LAB_LOG/after.log" | head -n 10
grep -v " ok" "$LVS_LAB_LOG/probe.log" | head -n 20
