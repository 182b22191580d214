#!/bin/bash
# A cluster of the real 939d5086 binary is upgraded node by node under anycast and NAT traffic, goes
# back, and is upgraded for good. No request fails, and either build rolls back the other's revisions.
# lab: --cluster none --alone --memory 1536 --released 939d5086 --packages bird:bird2,nft:nftables -- fifteen restarts under traffic, and two builds in memory
. "$(dirname "$0")/../lib.sh"
OLD_PROGRAM=$LVS_LAB_RELEASED_939d5086 OLD_VERSION=0.2.0
. "$(dirname "$0")/../lib/upgrade.sh"

upgrade_and_go_back
upgrade_for_good
finish_upgrade
expect_no_failed_request
