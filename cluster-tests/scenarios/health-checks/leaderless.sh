#!/bin/bash
# Without a Raft leader no verdict can be committed. Directors then use the results of the checkers
# that they can reach, and nothing changes when a leader returns.
# lab: --real-servers 4 -- it watches the pools for twenty seconds
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/majority.sh"

add_r4

# r4 goes down while there is a leader, and recovers while there is none.
leaves_out() { not sends_to "$1" "$2"; }
crash-web r4
expect "r4 is out" wait_until 10 both leaves_out r4
lose_majority
start-web r4
expect "both directors use only r4, although its verdict cannot be committed" wait_until 40 both uses_only_r4
has_no_quorum() { [ "$(status "$1" .cluster.quorum)" = false ]; }
expect "both directors notice that the majority is gone" wait_until 3 both has_no_quorum
majorities=0
for _ in $(seq 20); do
  for director in d1 d2; do [ "$(status $director .cluster.quorum)" = false ] || majorities=$((majorities + 1)); done
  sleep 0.25
done
expect_eq "samples in which a director reported a quorum with two of five voters" "$majorities" 0
listed_events() { on d1 lvs-agent events --json --kind server-left-out,server-taken-in 2>/dev/null | jq -r '.node + " " + .kind + " " + .subject'; }
has_event() { listed_events | grep -qx "$1"; }
expect "d1 has an event for excluding r1" wait_until 10 has_event "d1 server-left-out http/r1"
expect "d1 has an event for using r4" wait_until 10 has_event "d1 server-taken-in http/r4"
regain_majority
out=0
for _ in $(seq 60); do
  both sends_to r4 || out=$((out + 1))
  sleep 0.25
done
expect_eq "samples in which r4 was out of rotation during the election" "$out" 0
expect "all serve once more" wait_until 30 serves
