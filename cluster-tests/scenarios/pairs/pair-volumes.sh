#!/bin/bash
# A pair from files ends up as one cluster with the newest state, and deletes no log or key, when a
# data volume is late, missing, restored or back.
# lab: --cluster none --real-servers 2
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/enrol.sh"
. "$(dirname "$0")/../../lib/lifecycle.sh"
. "$(dirname "$0")/../../lib/pair.sh"

sed 's/^weight = 1/agentless = true/; s/^interface = .*/&\nvrrp = { vrid = 51 }/' "$LVS_LAB_CLUSTER" >"$SCRATCH/cluster.toml"
direct_routing "$VIP" "r1 r2"
set_weight() { show_output on "$1" lvs-agent server set http/r1 "weight=$2"; }
has_weight() { on "$1" lvs-agent export 2>/dev/null | grep -q "weight = $2"; }
settles() { # CASE WEIGHT
  POLL=1 expect "$1: both have the newest state" wait_until 40 both has_weight "$2"
  expect_cluster "$1: they are one cluster" d1 d2
  expect_eq "$1: the cluster" "$(cluster_id d1)" "$id"
  POLL=1 expect "$1: it serves" wait_until 15 serves_client
}
reports_no_loss() { sleep 3 && expect "nothing is reported as lost" not problem d1 discarded; }

give_files d1 d2
start-agent d1 d2
expect_cluster "they form a cluster" d1 d2
id=$(cluster_id d1)
wait_until 10 have_revision 1 d1 d2 && take_image d1 first

echo "== a restored voter has a newer file while its link is down"
sed -i 's/^port = 80/&\npersistence = { timeout = "10s" }/' "$SCRATCH/cluster.toml" && give_files d1 d2
show_output on d1 lvs-agent reload && set_weight d1 2 && wait_until 10 has_weight d2 2 || give_up "no changes"
cut d1 d2 && roll_back d1 first
POLL=1 expect "it warns" wait_until 30 problem d1 'not known to be on d2'
sleep 40
expect "it does not load the file alone" have_revision 1 d1
heal
settles "restored" 2
reports_no_loss

echo "== a restored voter is reloaded before its link is up"
cut d1 d2 && roll_back d1 first && sleep 2
start early on d1 lvs-agent reload
sleep 2 && heal
settles "reloaded" 2

echo "== the voter boots once without its volume, which has a change that the other lacks"
cut d1 d2 && on d1 lvs-agent node set-roles d1 --roles director,witness >/dev/null
take_image d1 volume && wipe d1 && heal && start-agent d1
settles "missing" 2
set_weight d2 3
on d1 mv /etc/lvs-agent/enrol.secret /etc/lvs-agent/away && roll_back d1 volume
POLL=1 expect "it learns that it was replaced" wait_until 20 problem d1 'was removed'
cut d1 d2 && power-off d1 && power-on d1 && sleep 5
refused "a change there, even after a reboot" 'removed|quorum' on d1 lvs-agent drain http/r1
heal && on d1 mv /etc/lvs-agent/away /etc/lvs-agent/enrol.secret
settles "back" 3
POLL=1 expect "the lost change is reported" wait_until 10 problem d2 'discarded.*roles of d1'
expect "its old log and keys are kept" on d1 sh -c "ls $DATA/former/1/raft.redb $DATA/former/1/ca-*.key"
on d1 rm "$DATA/discarded.toml"

echo "== a partner that has missed changes recovers the cluster, and then the volume returns"
cut d1 d2 && set_weight d2 4 && on d2 lvs-agent drain http/r2 || give_up "no changes"
take_image d2 volume && wipe d2 && heal && start-agent d2
settles "stale" 3
roll_back d2 volume
settles "newest" 4
expect_eq "the drain" "$(status d1 '.services[] | select(.name == "http") | .servers[1].maintenance.state')" drained

echo "== the same, but the drain has been ended meanwhile"
holder_of_vote=$(voter d1)
cut d1 d2 && on "$holder_of_vote" lvs-agent weight http/r1 7 || give_up "no change"
take_image "$holder_of_vote" volume && wipe "$holder_of_vote" && heal && start-agent "$holder_of_vote"
settles "stale again" 4
on d1 lvs-agent enable http/r2
roll_back "$holder_of_vote" volume
POLL=1 expect "the lost weight is reported" wait_until 40 problem "$(other "$holder_of_vote")" 'discarded.*weight 7'
expect_eq "the drain" "$(status d1 '.services[] | select(.name == "http") | .servers[1].maintenance.state')" null
on "$holder_of_vote" rm "$DATA/discarded.toml"
# A node without the vote stores a commit a moment later.
set_weight d1 3 && sleep 1

echo "== the only copy arrives while its node waits"
take_image d1 volume && wipe d1 d2 && start-agent d1
on d1 tar -C "$DATA" --exclude ./identity.json --exclude guard.lock -xf - <"$SCRATCH/volume.tar"
start-agent d2 && sleep 5
expect_waiting "a log without an identity stops the founding" d1 'no identity.json'
on d1 tar -C "$DATA" -xf - ./identity.json <"$SCRATCH/volume.tar"
settles "late" 3

echo "== both start without their volumes, and one is mounted later"
take_image d1 volume && wipe d1 d2 && start-agent d1 d2
expect_cluster "they found another cluster" d1 d2
wait_until 10 have_revision 1 d1 d2
mkdir "$SCRATCH/volume" && tar -C "$SCRATCH/volume" -xf "$SCRATCH/volume.tar"
nsenter -m -t "$(pids d1 | awk '{ print $NF; exit }')" mount --bind "$SCRATCH/volume" "$DATA" || give_up "no mount"
settles "mounted" 3
reports_no_loss
