#!/bin/bash
# A pair that the real d68edf08 binary formed from files is upgraded under traffic, and goes back. Its
# unedited files undo no command, also after `upgrade finish`, and edits and reverts work beside either
# build. No request fails.
# lab: --cluster none --real-servers 1 --alone --released d68edf08 -- two builds in memory
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/enrol.sh"
. "$(dirname "$0")/../../lib/pair.sh"
OLD_PROGRAM=$LVS_LAB_RELEASED_d68edf08
. "$(dirname "$0")/../../lib/two-builds.sh"

switch() { install_on "$1" "$2" && stop-agent "$1" && start-agent "$1" && pair_is_whole; }
reload() { show_output on "$1" lvs-agent reload; }
load() { ports_file | sed "s/weight = 2/weight = $2/" | put_file "$1" cluster.toml && reload "$1"; }
erase_record() { on "$1" rm /var/lib/lvs-agent/cluster-file.json; }
has_weight() { ask "$1" export | grep -q "weight = $2"; }
expect_weight() { expect "$1" wait_until 2 both has_weight "$2"; }

both install_on old
both own_web
ports_file >"$SCRATCH/cluster.toml"
give_files d1 d2 && both set_roles 'director", "real-server'
start-agent d1 d2 && pair_is_whole
both load 3 && on d1 lvs-agent server set proxy/d1 weight=9 || give_up "the old pair takes no changes"
id=$(cluster_id d1)
start probe on c probe http "http://$VIP/" --every 50 --for 600

for host in d2 d1; do
  expect "$host is upgraded" switch $host new
  expect "both reload" both reload
  expect_weight "the command stays in force" 9
done
expect "the files are reverted" both load 2
expect_weight "the revert is in force" 2

on d1 lvs-agent server set proxy/d1 weight=8
expect "d1 goes back" switch d1 old
expect "both reload" both reload
expect_weight "the old build reads the new record" 8
expect "the old build loads an edit" both load 4
expect "the new build reverts it" load d2 2
expect_weight "the revert is in force" 2

on d1 lvs-agent server set proxy/d1 weight=7
expect "d1 is upgraded again" switch d1 new
expect "the upgrade is finished" show_output on d1 lvs-agent upgrade finish
sleep 2 && both erase_record
expect "both reload" both reload
expect_weight "the records have moved into the cluster's state" 7
expect "a revert works" load d2 4
expect_weight "it is in force" 4

expect_eq "the cluster" "$(cluster_id d2)" "$id"
expect "the requests ran to the end" end probe
collect probe
expect_eq "failed requests" "$(value failed "$LINE")" 0
