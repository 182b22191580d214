#!/bin/bash
# The Raft leader loses power. Clients notice only if it also holds the VIP, and then the outage is
# no longer than for any other holder.
# lab: --figures --cluster none --timeout 300
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/phases.sh"

leader() { status d1 '.cluster.leader // ""'; }
# leader_is holder|other: makes d2 the leader, with or without the VIP. A stopping leader hands over
# to the other director.
leader_is() {
  local wanted=d1
  [ "$1" = other ] || wanted=d2
  wait_until 10 has_leader || give_up "there is no leader"
  [ "$(leader)" = d2 ] || restart d1
  holds $wanted || on d1 lvs-agent switchover web >/dev/null || give_up "the switchover fails"
  wait_healthy
  [ "$(leader) $(holder)" = "d2 $wanted" ] || give_up "$(leader) leads, and $(holder) holds the VIP"
}
has_leader() { [ -n "$(leader)" ]; }

form-cluster --hosts d1,r1,r2,r3,d2 "$(dirname "$0")/../../cluster.toml" || give_up "no cluster"
wait_healthy
for ((n = 1; n <= TIMES; n++)); do
  leader_is other
  start watch watch-holders --every 5 --for 4
  outage_of leader_alone $n 75 4 power-off d2
  keep leader_alone.failed "$(value failed "$LINE")"
  collect watch
  keep leader_alone.moves "$(value changes "$LINE")"
  holds d1 || give_up "the VIP is not on d1 any longer"
  power-on d2
  wait_healthy
done
for ((n = 1; n <= TIMES; n++)); do
  leader_is holder
  off_and_on leader_and_holder $n 75
done
for ((n = 1; n <= TIMES; n++)); do
  leader_is other
  off_and_on holder_alone $n 75
done

summary leader_alone 10 10
summary leader_alone.failed 0 0
summary leader_alone.moves 0 0
summary leader_and_holder "$(median 300)" 350
summary holder_alone "$(median 280)" 330
