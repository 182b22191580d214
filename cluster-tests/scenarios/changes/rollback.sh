#!/bin/bash
# A truncated file is refused by --strict and questioned on a terminal. Once applied, `rollback`
# undoes it. The history names author and reason, and survives restarts and a backup.
# lab: --packages script:bsdutils
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/changes.sh"

expect "the cluster serves" wait_until 20 serves
cut=$SCRATCH/cut.toml
vips_alone >"$cut"
sleep 3
expect_eq "traffic while only probes run" "$(on d1 lvs-agent plan --json "$cut" 2>/dev/null | jq -c '[.traffic.removed[] | [.name, .has_traffic]]')" '[["http",false]]'
for n in 1 2 3; do start "echo$n" on c probe tcp "$VIP:80" --every 100 --for 60; done
start probe on c probe http "http://$VIP/" --every 50 --for 60
expect "the connections are open" wait_until 5 has_connections r3 1
exits 0 plan on r1 lvs-agent plan "$cut"
said "effect on traffic: [34] open connections would end"
said "service http stops answering"
exits 5 "apply --strict" on d1 lvs-agent apply --strict "$cut"
answer() { echo "$1" | on d1 script -qec "lvs-agent apply $2" /dev/null; }
exits 1 "a declined apply" answer n "$cut"
said "service http stops answering.*open connections"
{ cat "$LVS_LAB_CLUSTER" && printf '%s\n' '[[vip]]' 'name = "more"' 'addresses = ["10.0.0.10"]' 'interface = "eth0"'; } >"$SCRATCH/taken.toml"
exits 1 "a declined apply of the client's address" answer n "$SCRATCH/taken.toml"
said "10.0.0.10 is in use"
exits 1 "a declined edit with that address" on d1 sh -c "echo n | script -qec 'lvs-agent vip add more addresses=10.0.0.10 interface=eth0' /dev/null"
said "10.0.0.10 is in use"
exits 5 "apply without a terminal" on d1 lvs-agent apply "$cut"
said "pass --yes"
edited moved 's/^port = 80$/port = 8080/'
for command in plan apply; do exits 5 "$command --strict of another port" on d1 lvs-agent $command --strict "$SCRATCH/moved.toml"; done
expect "nothing has changed" has_lab_file d1

exits 0 "apply --yes" on d2 env SUDO_USER=ann lvs-agent apply --yes -m "tidy up" "$cut"
said "warning: service http stops answering.*open connections"
expect "the service is down" wait_until 2 not serves_client
# Each node answers from its own copy of the history.
expect "the change reaches the real servers" wait_until 2 have_revision 2 r1 r2
expect_eq "the entry" "$(newest r1 '[.revision, .author, .node, .message, .source] | join("|")')" "2|ann|d2|tidy up|apply"
exits 0 diff on r2 lvs-agent diff 1 2
said "^- service http"
exits 0 rollback on d1 lvs-agent rollback --wait
said "revision 3 is in force"
expect "clients are served at once" serves_client
expect "the configuration is back" has_lab_file d2
end probe && collect probe
expect_le outage_ms "$(value outage_ms "$LINE")" 6000
expect_eq "the export of revision 2" "$(on d1 lvs-agent export --revision 2 | grep -c '^\[\[')" 1
exits 2 "a rollback to the future" on d1 lvs-agent rollback 9
exits 2 "a rollback to nothing" on d1 lvs-agent rollback 0

edited heavy '0,/^weight = 1/s//weight = 5/'
exits 0 "a harmless apply on a terminal" answer n "$SCRATCH/heavy.toml"
said "~ server http/r1: weight 1 -> 5"
exits 0 history on r3 lvs-agent history
before=$(on d1 lvs-agent history --json --diff)
on d1 lvs-agent backup "$SCRATCH/backup" >/dev/null
stop-agent r3 && wait_until 15 not sees_reachable d1 r3
exits 14 "--wait without r3" on d1 lvs-agent apply --wait --timeout 1s "$SCRATCH/heavy.toml"
said "node r3: it is unreachable"
stop-agent d1 && start-agent d1 r3
has_history() { [ "$(ask "$1" history --json --diff 2>/dev/null)" = "$before" ]; }
expect "a restarted node has the history" wait_until 10 has_history d1
power-off d1 && stop-agent d2 && on d2 sh -c 'rm -rf /var/lib/lvs-agent/*' && start-agent d2 && wait_until 10 answers d2
expect "an empty director restores the backup" show_output on d2 lvs-agent recover --from "$SCRATCH/backup" --yes
expect "and has the history" wait_until 10 has_history d2
