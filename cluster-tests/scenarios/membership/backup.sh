#!/bin/bash
# All directors are lost and all certificates have expired. A new machine restores a backup, and the
# real servers rejoin without tokens.
# lab: --gate --alone --cluster none --real-servers 5
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/lifecycle.sh"

form-cluster --hosts d1,d2,r1,r2,r3 "$CLUSTER_FILE" || give_up "no cluster"
on d1 lvs-agent disable r3 >/dev/null && on d1 lvs-agent weight r2 7 >/dev/null || give_up "no overrides"
spare_token=$(token d1 --roles director --ttl 30d)
on d1 lvs-agent identity create monitor -o - >/dev/null
expect "export works" show_output on d1 lvs-agent export --output /dev/null
expect "export names the omitted overrides" grep -q "server http/r3 is disabled" "$SCRATCH/last-output"
file=$SCRATCH/cluster.backup
refused "a backup on a real server" "run this on a director" on r1 lvs-agent backup "$file"
expect "a director writes a backup" show_output on d1 lvs-agent backup "$file"
expect_eq "its mode" "$(stat -c %a "$file")" 600
before=$(settings d1)

# r4 becomes the new director, at an address unknown to the other nodes.
set_roles r4 director && renamed r4 d3 && start-agent r4 && wait_until 10 answers r4
head -c -1 "$file" >"$SCRATCH/cut.backup"
refused "a backup that was cut short" "cut.backup does not match its checksum" on r4 lvs-agent recover --from "$SCRATCH/cut.backup" --yes
refused "a cluster file" "is not a backup" on r4 lvs-agent recover --from "$CLUSTER_FILE" --yes
refused "a recovery beside a live director" "is alive at" on r4 lvs-agent recover --from "$file" --yes
apply_weight d1 9
expect "the real servers have a later revision" wait_until 2 have_revision "$(status d1 .cluster.revision)" r1 r2 r3
power-off d1 && power-off d2
expect "a new machine recovers the cluster" show_output on r4 lvs-agent recover --from "$file" --yes
expect "it names the revision that the backup lacks" grep -qE "revision [0-9]+: apply .*reported by r" "$SCRATCH/last-output"
expect "the real servers rejoin" wait_until 30 agree r4 4
expect_eq "configuration, overrides, tokens, identities and CA" "$(settings r4)" "$before"
expect "clients are served" wait_until 20 serves_client
expect "the disabled server stays out" not sends_to r4 r3
set_roles r5 director && start-agent r5 && wait_until 10 answers r5
expect "a token from before the backup works" show_output on r5 lvs-agent join "$(address r4)" --token "$spare_token"

# Restore the same file on another machine, after every certificate has expired.
for host in r4 r5 r1 r2 r3; do power-off $host; done
clock-ahead $((40 * 86400))
for host in r1 r2 r3 d2; do power-on $host; done
stop-agent d2 && on d2 sh -c "rm -rf $DATA/*" && start-agent d2 && wait_until 10 answers d2
expect "the cluster is recovered after 40 days" show_output on d2 lvs-agent recover --from "$file" --yes
POLL=1 expect "the real servers get certificates and rejoin" wait_until 90 agree d2 4
expect "clients are served again" wait_until 20 serves_client
