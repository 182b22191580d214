#!/bin/bash
# A cluster of the real 35283938 binary is upgraded node by node under anycast and NAT traffic, goes
# back, and is upgraded for good. No request fails, and either build rolls back the other's revisions.
# lab: --cluster none --alone --memory 1536 --released 35283938 --packages bird:bird2,nft:nftables -- fifteen restarts under traffic, and two builds in memory
. "$(dirname "$0")/../lib.sh"
OLD_PROGRAM=$LVS_LAB_RELEASED_35283938 OLD_VERSION=0.3.0
. "$(dirname "$0")/../lib/upgrade.sh"

upgrade_and_go_back
upgrade_for_good
changes() { on d1 lvs-agent plan --json "$1" | jq '.changes | length'; }
expect_eq "changes in the plan of the unchanged file" "$(changes "$SCRATCH/cluster.toml")" 0
finish_upgrade

echo "== New defaults"
on d1 lvs-agent export >"$SCRATCH/export.toml"
expect_eq "stored services that still remove failed servers" "$(grep -c '^drain_failed = "0s"' "$SCRATCH/export.toml")" 2
expect_eq "changes in the plan of the export" "$(changes "$SCRATCH/export.toml")" 0
show_output on d1 lvs-agent plan "$SCRATCH/cluster.toml"
for key in drain_failed fail_open; do expect "the plan of the file shows $key" grep -q $key "$SCRATCH/last-output"; done
expect "the file is applied" show_output on d1 lvs-agent apply --yes "$SCRATCH/cluster.toml"
expect_eq "exported keys that turn the new defaults off" "$(ask d1 export | grep -cE 'drain_failed|fail_open')" 0
expect_no_failed_request
