#!/bin/bash
# A cluster of the real d68edf08 binary is upgraded node by node under anycast and NAT traffic, goes
# back, and is upgraded for good. No request fails, and either build rolls back the other's revisions.
# lab: --ci --cluster none --alone --memory 1536 --released d68edf08 --packages bird:bird2,nft:nftables -- fifteen restarts under traffic, and two builds in memory
. "$(dirname "$0")/../../lib.sh"
OLD_PROGRAM=$LVS_LAB_RELEASED_d68edf08 OLD_VERSION=0.6.0
. "$(dirname "$0")/../../lib/upgrade.sh"

upgrade_and_go_back
upgrade_for_good
expect "the unchanged file has an empty plan" show_output on d1 lvs-agent plan --exit-code "$SCRATCH/cluster.toml"
finish_upgrade
expect_no_failed_request

echo "== The way back from a finished upgrade"
on d1 cat $DATA/before-upgrade.backup >"$SCRATCH/before.backup"
for host in $DIRECTORS $SERVERS; do stop-agent "$host" && install_on "$host" old; done
start-agent r3
expect "the old build refuses the finished cluster's log" wait_until 10 problem r3 "has format"
on d1 sh -c "rm -rf $DATA/*" && start-agent d1 && wait_until 10 answers d1
expect "the old build restores the backup of the finish" show_output on d1 lvs-agent recover --from "$SCRATCH/before.backup" --yes
expect "it has the configuration from before the finish" [ "$(configuration d1)" = "$first_export" ]
