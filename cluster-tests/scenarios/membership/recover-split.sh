#!/bin/bash
# A recovery beside a live majority, and two recoveries at once, end as one cluster with one holder.
# What they discard is reported and can be exported, and no revision number is used twice.
# lab: -- three recoveries, each of which waits for its members
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/lifecycle.sh"

revision() { status "$1" .cluster.revision; }
discarded() { status "$1" '.conditions[] | select(.code == "changes_discarded") | .message'; }
reports() { discarded "$1" | grep -qE -- "$2"; }
exported_weight() { on "$1" lvs-agent export --revision "$2" | grep -qw "weight = $3"; }
said() { expect "it says '$1'" grep -qE -- "$1" "$SCRATCH/last-output"; }

echo "== Beside a live majority"
active=$(holder) && alone=$(other "$active")
on "$active" lvs-agent maintenance on "$alone" --wait >/dev/null && on "$active" lvs-agent backup "$SCRATCH/backup" >/dev/null &&
  on "$active" lvs-agent maintenance off "$alone" --wait >/dev/null || give_up "no backup"
for host in "$active" r1 r3; do cut "$alone" "$host"; done
wait_until 10 not has_quorum "$alone" && wait_until 10 has_quorum "$active" || give_up "no partition"
apply_weight "$active" 5 && on "$active" lvs-agent disable r3 >/dev/null || give_up "no changes"
lost=$(revision "$active")
refuses() { not on "$alone" lvs-agent recover --dry-run >"$SCRATCH/last-output" 2>&1; }
expect "a dry run is refused while r2 relays gossip" wait_until 20 refuses
said "director $active has a newer state than this node, at revision $lost"
cut "$alone" r2
wait_until 20 not sees_reachable "$alone" "$active" || give_up "$active stays reachable"
expect "a dry run works" show_output on "$alone" lvs-agent recover --dry-run --from "$SCRATCH/backup"
said "$active r1 r2 r3: no answer"
said "$alone stays in service"
expect "and changes nothing" not has_quorum "$alone"
expect "the director recovers anyway" show_output on "$alone" lvs-agent recover --yes --from "$SCRATCH/backup"
expect "it is in service" not eval "status $alone '.conditions[].code' | grep -qx node_in_maintenance"
heal
expect "all follow it" wait_until 30 agree "$alone" 5
expect "one director has the VIP" wait_until 10 held
expect "the loss is reported" wait_until 10 reports "$alone" "on $active: .*revision $lost, and the disabling of http/r3"
expect "the next change works" show_output on "$alone" lvs-agent server set http/r1 weight=3
said "revision $(revision "$alone")"
expect_ge next_revision "$(revision "$alone")" $((lost + 1000))
expect "and can be undone" show_output on "$alone" lvs-agent rollback
expect "the lost revision can be exported" exported_weight "$active" "$lost" 5
on "$active" lvs-agent export --revision "$lost" | on "$active" lvs-agent apply - >/dev/null && on "$active" lvs-agent disable r3 >/dev/null
expect "making the changes again ends the report" wait_until 10 not reports "$alone" .

echo "== On both directors at once"
cut d1 d2
for host in r1 r2 r3; do power-off $host; done
wait_until 10 not has_quorum d1 && wait_until 10 not has_quorum d2 || give_up "a quorum remains"
start d1 on d1 lvs-agent recover --yes && start d2 on d2 lvs-agent recover --yes
expect "both recover" eval 'collect d1 && collect d2'
apply_weight d1 7 && apply_weight d2 8 || give_up "no changes"
declare -A made=([d1]=$(revision d1) [d2]=$(revision d2)) weights=([d1]=7 [d2]=8)
expect "their revisions differ" [ "${made[d1]}" != "${made[d2]}" ]
heal
expect "they become one cluster" wait_until 30 agree d1 2
expect "with one holder" wait_until 10 held
winner=$(status d1 .cluster.leader) && loser=$(other "$winner")
expect "the loss is reported" wait_until 10 reports "$winner" "on $loser: .*revision ${made[$loser]}"
on "$loser" rm $DATA/discarded.toml
expect "deleting the file ends the report" wait_until 10 not reports "$winner" .
expect "the revision can still be exported" exported_weight "$loser" "${made[$loser]}" "${weights[$loser]}"
