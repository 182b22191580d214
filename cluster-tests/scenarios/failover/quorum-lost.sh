#!/bin/bash
# Three voting real servers lose power, and with them the quorum. The director keeps the VIP in
# fallback mode, and regains the lease without a move when they return. With
# on_quorum_loss = "release" the VIP is dropped.
# lab: --gate --real-servers 4 -- the quorum is lost and regained twice
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/majority.sh"

mode() { status "$1" '.vips[0].mode'; }
mode_is() { [ "$(mode "$1")" = "$2" ]; }
watching() {
  start probe on c probe http "http://$VIP/" --every 5 --for "$1" --timeout 200
  start watch watch-holders --every 2 --arp-every 2 --for "$1" --log "$LVS_LAB_LOG/watch.log"
}
voters() { status d1 '.cluster.voters | sort | join(" ")'; }

expect "five nodes vote" wait_until 30 eval '[ "$(voters)" = "d1 d2 r1 r2 r3" ]'
add_r4
first=$(holder)
mark
watching 6
sleep 1
lose_majority
collect watch
expect_le unheld_ms "$(value unheld_ms "$LINE")" 0
expect_eq "most MACs that answer ARP" "$(value arp_macs_max "$LINE")" 1
collect probe
expect_le outage_ms "$(value outage_ms "$LINE")" 1500
figure failed_requests "$(value failed "$LINE")"
second=$(holder)
expect_eq "the holder" "$second" "$first"
expect "it logs fallback mode" logged "holding the VIP in fallback mode" "$second"
expect "status reports it" mode_is "$second" fallback
expect "status calls it a problem" problem "$second" "VIP group web (is|has been) active on $second in fallback mode"
expect "the dead servers are out of both pools, though there is no quorum" wait_until 10 both uses_only_r4
shows_only_r4() { [ "$(status r4 '[.services[0].servers[] | select(.verdict == "up") | .name] | join(" ")')" = r4 ]; }
expect "a real server shows them as down too" wait_until 5 shows_only_r4
watching 3
collect watch
expect_eq "changes of holder without a majority" "$(value changes "$LINE")" 0
collect probe
expect_eq "failed requests without a majority" "$(value failed "$LINE")" 0

# Kill the fallback holder's guard and worker. The fence blocks its VIP as it does with a lease, and
# the other director takes over.
watching 5
sleep 1
# shellcheck disable=SC2046
kill -9 $(agent-pids "$second" | cut -d' ' -f2)
collect watch
expect_eq "most MACs that answer ARP when its guard is killed" "$(value arp_macs_max "$LINE")" 1
collect probe
expect_le outage_ms_when_its_guard_is_killed "$(value outage_ms "$LINE")" 1500
killed=$second
second=$(holder)
expect "the other director holds the VIP" [ "$second" = "$(other "$killed")" ]
stop-agent "$killed" >/dev/null 2>&1
start-agent "$killed"
expect "the agent is back" wait_until 20 answers "$killed"
expect "the VIP stays" holds "$second"

mark
watching 8
sleep 1
regain_majority
collect watch
expect_eq "changes of holder when it is back" "$(value changes "$LINE")" 0
expect_eq "most MACs that answer ARP when it is back" "$(value arp_macs_max "$LINE")" 1
collect probe
expect_eq "failed requests when it is back" "$(value failed "$LINE")" 0
expect "$second holds the VIP by a lease" wait_until 5 mode_is "$second" lease
expect_eq "holder when it is back" "$(holder)" "$second"
expect "all serve again" wait_until 30 serves

sed 's/^interface = .*/&\non_quorum_loss = "release"/' "$SCRATCH/four.toml" >"$SCRATCH/release.toml"
expect "on_quorum_loss = release is applied" show_output on d1 lvs-agent apply "$SCRATCH/release.toml"
expect "five nodes vote again" wait_until 30 eval '[ "$(voters)" = "d1 d2 r1 r2 r3" ]'
lose_majority
sleep 3
expect_eq "holders with on_quorum_loss = release" "$(holder)" ""
regain_majority
expect "the VIP is held again" wait_until 20 held
