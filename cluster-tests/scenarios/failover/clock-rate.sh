#!/bin/bash
# A director whose clock runs 5% slow hands over its VIP and takes none. A voter whose clock runs 5%
# fast grants no lease. Status names both, and both recover once their clocks are right.
# lab: --rarely -- five clock comparisons of ten seconds each
. "$(dirname "$0")/../../lib.sh"
five_voters

# skew HOST PERMILLE SECONDS: returns once the clock is skewed.
skew() { start "skew_$1" skew-clock "$1" "$2" --for "$3" && wait_until 5 grep -q skewed "$SCRATCH/skew_$1"; }

expect "the cluster serves" wait_until 20 serves
first=$(holder) second=$(other "$(holder)")

# The holder's clock is slow, so its lease outlasts the voters' promises.
mark
start probe on c probe http "http://$VIP/" --every 5 --for 25
sleep 1
expect "the clock of $first is slow from now on" skew "$first" -50 30
expect "the VIP is on $second within 15 s" wait_until 15 holds "$second"
expect "$first reports why in its log" logged "local clock rate is wrong.*slower than most voters' clocks" "$first"
expect "$first logs why it released the VIP" logged "VIP released.*this node's clock rate differs from the voters'" "$first"
expect "$first reports its clock in status" wait_until 3 problem "$first" "this node's clock runs 5[.][0-9]% slower than most voters' clocks"
expect "$second names $first" wait_until 10 problem "$second" "clock of node $first runs [45][.][0-9]% slow"
collect probe
expect_le "outage_ms_of_the_hand_over" "$(value outage_ms "$LINE")" 50
expect "$first reports no clock fault once its clock is correct" wait_until 60 not problem "$first" "this node's clock"
expect "$second no longer reports the clock" wait_until 15 not problem "$second" "clock of node"
expect "the VIP stays on $second" holds "$second"
stop-agent "$second" || give_up "the agent of $second does not stop"
expect "$first takes the VIP again" wait_until 10 holds "$first"
start-agent "$second" || give_up "the agent of $second does not start"
expect "the cluster serves again" wait_until 20 serves

# A voter's clock is fast, so its promises expire too early.
mark
start probe on c probe http "http://$VIP/" --every 5 --for 40
expect "the clock of r3 is fast from now on" skew r3 50 25
expect "r3 reports its clock in status" wait_until 20 problem r3 "this node's clock runs [45][.][0-9]% faster than most voters' clocks"
expect "$first names r3" wait_until 10 problem "$first" "clock of node r3 runs [45][.][0-9]% fast"
expect "r3 reports no clock fault once its clock is correct" wait_until 30 not problem r3 "this node's clock"
collect probe
expect_eq "failed requests with a voter whose clock is fast" "$(value failed "$LINE")" 0
expect "the VIP stays on $first" holds "$first"
end skew_r3 || give_up "the clock of r3 was not skewed until here"
