#!/bin/bash
# A pair that was rebuilt from its files does not replace its former backup, and can be restored from it.
# lab: --cluster none --real-servers 2
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/enrol.sh"
. "$(dirname "$0")/../../lib/pair.sh"

file=$SCRATCH/daily.backup
form() { start-agent d1 d2 && POLL=1 wait_until 30 have_revision 1 d1 d2 && sleep 5 || give_up "no pair"; }
is_drained() { [ "$(status "$1" '.services[0].servers[1].maintenance.state')" = drained ]; }
is_restored() { [ "$(cluster_id "$1")" = "$id" ] && ask "$1" export 2>/dev/null | grep -q 'weight = 9' && is_drained "$1"; }

sed 's/^weight = 1/agentless = true/; s/^interface = .*/&\nvrrp = { vrid = 51 }/' "$LVS_LAB_CLUSTER" >"$SCRATCH/cluster.toml"
direct_routing "$VIP" "r1 r2"
give_files d1 d2 && form
id=$(cluster_id d1)
on d1 lvs-agent server set http/r1 weight=9 && on d1 lvs-agent drain http/r2 || give_up "no changes"
for attempt in first second; do expect "the $attempt backup is written" show_output on d1 lvs-agent backup "$file"; done

for host in d1 d2; do
  echo "== A restore on $host"
  wipe d1 d2 && form
  refused "the daily backup" "backup of cluster $id" on $host lvs-agent backup "$file"
  # The restore must also win over a later command.
  [ $host = d1 ] || { on d1 lvs-agent server set http/r1 weight=5 && sleep 1; }
  expect "a dry run" show_output on $host lvs-agent recover --from "$file" --dry-run
  expect "it names the loss" grep -q 'the rebuilt cluster' "$SCRATCH/last-output"
  expect "the backup is restored" show_output on $host lvs-agent recover --from "$file" --yes
  POLL=1 expect "both have the former cluster, its edit and its drain" wait_until 40 both is_restored
  expect_cluster "they are one cluster" d1 d2
  POLL=1 expect "it serves" wait_until 15 serves_client
  [ $host = d2 ] || sleep 5
  expect "the daily backup works again" show_output on d1 lvs-agent backup "$file"
done
