#!/bin/bash
# One or three directors form a cluster from their files, and a real server joins by a token file.
# Wiped directors return, removed nodes do not, and no cluster is founded beside surviving members.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/enrol.sh"
. "$(dirname "$0")/../../lib/lifecycle.sh"

sed '/^name = "r2"/,$d' "$LVS_LAB_CLUSTER" | sed '$d' >"$SCRATCH/cluster.toml"
voters_are() { [ "$(status d1 '.cluster.voters | sort | join(" ")')" = "$*" ]; }

echo "== one director"
give_files d2
# A crash has interrupted an earlier start.
on d2 touch /var/lib/lvs-agent/raft.redb
start-agent d2
expect_cluster "it founds a cluster" d2
expect "it takes the VIP" wait_until 10 holds d2
expect "it leaves" show_output on d2 lvs-agent leave --yes
sleep 5
expect_eq "its cluster after leaving" "$(cluster_id d2)" null
stop-agent d2 && start-agent d2
expect_waiting "nor does a restart found one" d2 'has left its cluster.*delete /var/lib/lvs-agent/left'
stop-agent d2 && on d2 rm /var/lib/lvs-agent/left

echo "== three directors and a real server"
give_files d1 d2 r3
setting r1 'token_file = "/etc/lvs-agent/join.token"'
start-agent r1 r3 d1
expect_waiting "a majority waits for the third" d1 'waiting for 10.0.0.12'
start-agent d2
expect_cluster "they form one cluster" d1 d2 r3
id=$(cluster_id d1)
expect_waiting "the real server waits for its file" r1 join.token
token d1 --roles real-server --uses 5 | put_file r1 join.token
expect_cluster "it joins" d1 d2 r1 r3
expect "the cluster serves" wait_until 15 serves_client
expect "the real server leaves" show_output on r1 lvs-agent leave --yes
sleep 5
expect "its token does not bring it back" not knows d1 r1
stop-agent r1 && start-agent r1
expect_waiting "nor does a restart" r1 'has left its cluster'
token d1 --roles real-server --uses 5 | put_file r1 join.token
expect_cluster "a new token does" d1 d2 r1 r3

echo "== the real server starts once without its volume"
stop-agent r1 && take_image r1 volume && erase r1 && start-agent r1
expect_cluster "it joins as a new member" d1 d2 r1 r3
stop-agent r1 && restore_image r1 volume && start-agent r1
expect_cluster "and again when the volume is back" d1 d2 r1 r3
on d1 lvs-agent node remove r1 --yes >/dev/null 2>&1
stop-agent r1 && start-agent r1 && sleep 15
expect "after a removal it stays out" not knows d1 r1
wipe r1 && start-agent r1
expect_cluster "until it is reinstalled" d1 d2 r1 r3

echo "== one director is wiped, and then two, while the real server is off"
stop-agent r1
POLL=1 wait_until 30 voters_are d1 d2 r3 || give_up "the directors do not vote"
wipe d1 && start-agent d1
expect_cluster "one returns" d1 d2 r3
POLL=1 wait_until 30 voters_are d1 d2 r3 || give_up "it does not vote again"
wipe d1 d2 && start-agent d1 d2
expect_cluster "two return" d1 d2 r3
start-agent r1
expect_cluster "the real server is not locked out" d1 d2 r1 r3
expect_eq "the cluster" "$(cluster_id d1)" "$id"
expect "it serves" wait_until 15 serves_client

echo "== a removed director"
expect "d2 is removed" show_output on d1 lvs-agent node remove d2 --yes
sleep 3
wipe d2 && start-agent d2
expect_waiting "it does not return" d2 'was removed.*node allow d2'
for host in d1 r3; do put_file $host enrol.secret <<<"new$SECRET"; done
expect "it is allowed" show_output on d1 lvs-agent node allow d2
expect_waiting "the former secret admits nobody" d2 'another secret'
put_file d2 enrol.secret <<<"new$SECRET"
expect_cluster "with the new one it returns" d1 d2 r1 r3

echo "== a director that has left"
expect "d2 leaves" show_output on d2 lvs-agent leave --yes
stop-agent d2 && start-agent d2
expect_waiting "a restart does not bring it back" d2 'node allow d2'
on d1 lvs-agent node allow d2 >/dev/null
expect_cluster "node allow does" d1 d2 r1 r3

echo "== all directors are wiped"
wipe d1 d2 r3 && start-agent d1 d2 r3
expect_waiting "they wait, because a member is left" d1 '10.0.0.21:7400 is still in a cluster'
on d2 lvs-agent init >/dev/null
expect_cluster "init on any of them ends the wait" d1 d2 r3
