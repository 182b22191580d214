#!/bin/bash
# A track that selects a role: the standby is healthy, the VIP follows the role, and the alarm comes
# when no node has it or both do.
# lab: --cluster none --real-servers 1
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/pair.sh"

promote() { start "primary-$1" on "$1" web "$1" 80; }
demote() { end "primary-$1"; }
both_say() { status d1 '.conditions[] | select(.severity == "critical") | .code' | grep -qx "$1" && not is_ok d2; }
for host in d1 d2; do setting $host '[[track]]' 'name = "primary"' 'type = "tcp"' 'port = 80' 'selects_role = true'; done
promote d2
guide_file >"$SCRATCH/cluster.toml"
form-cluster --hosts d1,d2 "$SCRATCH/cluster.toml" || give_up "the pair does not form"
expect "the primary has the VIP" wait_until 10 holds d2
sleep 7
expect "health is OK with a standby" both is_ok
show_output on d1 lvs-agent status
expect_eq standbys "$(status d2 '.vips[0].role_standbys | join(" ")')" d1

start watch watch-holders --every 20 --for 60
expect "the standby restarts" show_output on d1 lvs-agent restart
sleep 2
end watch && collect watch
expect_eq "moves during the standby's restart" "$(value changes "$LINE")" 0

promote d1
expect "two primaries are critical" wait_until 15 both_say vip_role_conflict
expect "the VIP stays with the first" holds d2
demote d2
expect "the VIP follows the role" wait_until 5 holds d1
expect "health is OK again" wait_until 15 both is_ok
demote d1
expect "no primary is critical" wait_until 15 both_say vip_unheld
show_output on d1 lvs-agent status
expect "no standby has the VIP" not holder
