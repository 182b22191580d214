#!/bin/bash
# A removed director's disk and backup are useless at once. The CA is replaced without locking out a
# server that is down, and an older backup still restores a lost cluster.
# lab: --timeout 900 -- the old CA is trusted for a minute after its replacement
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/lifecycle.sh"

authority() { status "$1" .cluster.security.authority; }
has_condition() { [ "$(status "$1" "any(.conditions[]; .code == \"$2\")")" = true ]; }
old=$(authority d1) && kept_token=$(on d2 lvs-agent token create --roles director --json | jq -r .token)
on d2 lvs-agent backup "$SCRATCH/old.backup" >/dev/null || give_up "no backup"
take_image d2 member
power-off r3 && cut d2
wait_until 20 eval '[ "$(unreachable_nodes d1)" = "d2 r3" ] && has_quorum d1'
expect "d2 is removed" show_output on d1 lvs-agent node remove d2 --yes
expect "the output asks for a new backup" grep -q "new backup" "$SCRATCH/last-output"
expect "status says what the replacement waits for" wait_until 5 problem d1 "former director d2.*waits for r3"
apply_weight d1 7 && revision=$(status d1 .cluster.revision)

echo "== While the old CA still issues certificates"
on d2 lvs-agent leave --force --yes >/dev/null && wait_until 10 answers d2
expect "d2 recovers a cluster of its own" show_output on d2 lvs-agent recover --from "$SCRATCH/old.backup" --yes
heal && sleep 6
expect_eq "the CA" "$(authority d1)" "$old"
for host in d1 r1 r2; do
  expect_eq "members and revision on $host" "$(members $host) $(status $host .cluster.revision)" "d1 r1 r2 r3 $revision"
done
on d2 lvs-agent leave --force --yes >/dev/null && wait_until 10 answers d2
refused "a token that d2 has kept" "director's departure" on d2 lvs-agent join 10.0.0.11 --token "$kept_token"

echo "== The server returns"
stop-agent d2 && power-on r3
expect "the CA is replaced" wait_until 30 eval '[ "$(authority r3)" != "$old" ] && has_quorum r3'
expect "status still warns" has_condition d1 ca_exposed
POLL=3 expect "until the old CA is dropped" wait_until 90 not has_condition d1 ca_exposed
restore_image d2 member && start-agent d2
expect "d2's old disk learns of the removal" wait_until 20 problem d2 "was removed"
expect_eq "the holder" "$(holder)" d1

echo "== A rotation that would lock a node out"
on d2 lvs-agent leave --force --yes >/dev/null && wait_until 10 answers d2
refused "an old backup beside a live director" "is alive at" on d2 lvs-agent recover --from "$SCRATCH/old.backup" --yes
power-off r3 && wait_until 20 not sees_reachable d1 r3
expect "ca rotate starts" show_output on d1 lvs-agent ca rotate --no-wait
expect "it warns first" grep -q "locks out r3" "$SCRATCH/last-output"

echo "== The last director is lost, and the only backup is older than the CA"
power-off d1
expect "d2 recovers the cluster" show_output on d2 lvs-agent recover --from "$SCRATCH/old.backup" --yes
for host in r1 r2; do
  expect "$host joins with a token" show_output on $host lvs-agent join 10.0.0.12 --token "$(token d2)"
done
expect "the survivors follow" wait_until 40 agree d2 3
expect "clients are served" wait_until 20 serves_client
