#!/bin/bash
# The voter of a pair passes its vote on at every shutdown, whenever the other node last got a
# heartbeat.
# lab: --cluster none --real-servers 1
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/pair.sh"

form_pair < <(guide_file)
# A non-voter gets a heartbeat every second.
for phase in 0 2 4 6 8; do
  node=$(voter d1) stays=$(other "$node")
  sleep "1.$phase"
  on "$node" lvs-agent withdraw --yes >/dev/null 2>&1 && stop-agent "$node" || give_up "$node does not stop"
  expect "the vote has moved to $stays at phase $phase" voter_is "$stays" "$stays"
  start-agent "$node" && pair_is_whole
done
