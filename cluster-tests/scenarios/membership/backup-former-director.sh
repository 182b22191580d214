#!/bin/bash
# The last director is lost while the CA of a removed one is still being replaced. A backup from
# after the removal restores the cluster without tokens, and one from before it with tokens.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/lifecycle.sh"

backup() { on d1 lvs-agent backup "$SCRATCH/$1.backup" >/dev/null || give_up "no backup"; }
recover_on_d2() {
  stop-agent d2 && on d2 sh -c "rm -rf $DATA/*" && start-agent d2 && wait_until 10 answers d2
  expect "a new d2 recovers the backup from $1" show_output on d2 lvs-agent recover --from "$SCRATCH/$1.backup" --yes
}
backup before
power-off r3 && stop-agent d2 && wait_until 20 not sees_reachable d1 r3
expect "d2 is removed" on d1 lvs-agent node remove d2 --yes
has_new_ca() { [ "$(on "$1" grep -c BEGIN $DATA/trusted.crt)" = 2 ]; }
expect "the new CA is distributed, and waits for r3" wait_until 10 eval 'has_new_ca r1 && has_new_ca r2'
backup after
power-off d1
for host in r1 r2; do stop-agent $host && take_image $host $host && start-agent $host; done
start-agent d2

recover_on_d2 after
expect "the survivors follow" wait_until 30 agree d2 3

for host in r1 r2; do stop-agent $host && restore_image $host $host; done
recover_on_d2 before
for host in r1 r2; do
  start-agent $host && wait_until 10 answers $host
  expect "$host joins with a token" show_output on $host lvs-agent join 10.0.0.12 --token "$(token d2)"
done
expect "the survivors follow again" wait_until 30 agree d2 3
expect "clients are served" wait_until 20 serves_client
