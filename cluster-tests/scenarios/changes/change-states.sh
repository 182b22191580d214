#!/bin/bash
# Two operators race with each other and with deadlines. Neither keeps or brings back a change by
# accident, and every command that succeeds on a pending change gives its deadline.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/changes.sh"

ann() { on d1 env SUDO_USER=ann lvs-agent "$@"; }
bob() { on d2 env SUDO_USER=bob lvs-agent "$@"; }
expect "the cluster serves" wait_until 20 serves
edited heavy 's/^weight = 1/weight = 5/'

echo "== Pending"
exits 0 "ann's change" ann apply --confirm-within 5m "$SCRATCH/heavy.toml"
exits 0 "its retry" ann apply --wait "$SCRATCH/heavy.toml"
expect "the deadline comes last" grep -q 'confirm 2. within' <(tail -n 1 "$SCRATCH/last-output")
exits 0 plan bob plan --exit-code "$SCRATCH/heavy.toml"
said "confirm 2. within"
expect_ge json_deadline_s "$(bob server set http/r1 weight=5 --json | jq .confirm_within_s)" 240
exits 5 "bob's edit" bob server set http/r1 weight=7
said "revision 2 by ann"
exits 5 "bob's confirm" bob confirm
said "made by ann"
exits 0 "upgrade finish" bob upgrade finish
exits 0 backup ann backup "$SCRATCH/backup"
said "revision 2 is not confirmed"
deadline=$(ann history --json | jq -e .confirm_by_unix_s) || give_up "the change has no deadline"

echo "== Undone"
exits 0 "bob's rollback" bob rollback --wait
exits 5 "its retry" bob rollback
said "revision 2 is already undone"
exits 5 "ann's confirm" ann confirm
said "too late"
expect "the change stays undone" has_lab_file d1

echo "== The deadline passes during --wait"
stop-agent r3 && wait_until 15 not sees_reachable d1 r3
exits 13 "a change that waits for r3" ann apply --confirm-within 2s --wait "$SCRATCH/heavy.toml"
said "undone by revision 5"
exits 5 "a late rollback" ann rollback
exits 0 "bob's change" bob server set http/r2 weight=3 --confirm-within 5m
exits 5 "a late confirm" ann confirm
exits 0 "a confirm that names bob's change" ann confirm 6
exits 0 "bob's own confirm" bob confirm
said "nothing to confirm"

echo "== The backup of a pending change is restored"
power-off d1 && power-off r1 && power-off r2
stop-agent d2 && on d2 sh -c 'rm -rf /var/lib/lvs-agent/*' && start-agent d2 && wait_until 10 answers d2
exits 0 recover bob recover --from "$SCRATCH/backup" --yes
expect_eq "the restored deadline" "$(bob history --json | jq .confirm_by_unix_s)" "$deadline"
