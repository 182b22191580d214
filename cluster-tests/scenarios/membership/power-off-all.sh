#!/bin/bash
# After all nodes lose power, the cluster restarts from disk with its configuration.
# lab: --gate --real-too
. "$(dirname "$0")/../../lib.sh"

revision=$(status d1 .cluster.revision)
id=$(status d1 .cluster.id)
for host in d1 d2 r1 r2 r3; do power-off $host; done
sleep 2
now_ms BEGUN
power-on r3
for host in r2 r1 d2 d1; do stagger $host && power-on $host; done
expect "the cluster serves again" wait_until 30 serves
now_ms NOW
expect_le "serves_again_ms" $((NOW - BEGUN)) 15000
expect_eq "the cluster's id" "$(status d1 .cluster.id)" "$id"
expect_ge revision "$(status d1 .cluster.revision)" "$revision"
start probe on c probe http "http://$VIP/" --every 10 --for 3
collect probe
expect_eq failed "$(value failed "$LINE")" 0
