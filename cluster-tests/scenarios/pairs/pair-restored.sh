#!/bin/bash
# A pair ends up with one voter and the newer configuration after a node is restored from an image,
# although the vote has moved since. Changes that this discards are reported.
# lab: --cluster none --real-servers 1
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/lifecycle.sh"
. "$(dirname "$0")/../../lib/pair.sh"

set_priority() { guide_file | sed "s/= 100/= $2/g" | show_output on "$1" lvs-agent apply - || give_up "$1 takes no change"; }
has_priority() { on "$1" lvs-agent export | grep -q "priorities.* = $2"; }
settles() { # CASE VOTER PRIORITY
  local host
  for host in d1 d2; do
    POLL=0.5 expect "$1: $host agrees" wait_until 40 agree $host 2
    expect_eq "$1: the voter on $host" "$(voter $host)" "$2"
    expect "$1: $host has the newer configuration" has_priority $host "$3"
  done
  expect "$1: one node has the VIP" wait_until 10 held
}

form_pair < <(guide_file)
take_image d1 d1-votes && take_image d2 d2-follows
stop-agent d1 && start-agent d1 && pair_is_whole
voter_is d2 d2 || give_up "the vote has not moved"
set_priority d2 101
wait_until 20 agree d1 2 && take_image d1 d1-follows

roll_back d2 d2-follows
settles "neither votes" d2 101
set_priority d1 102
roll_back d1 d1-votes
settles "both vote" d2 102

stop-agent d1 --signal KILL && restore_image d1 d1-follows && power-off d1
roll_back d2 d2-follows && power-on d1
settles "both restored" d2 101
pair_is_whole

on d2 lvs-agent maintenance on d1 >/dev/null || give_up "no maintenance"
power-off d2
roll_back d1 d1-votes
wait_until 20 has_quorum d1 && set_priority d1 103
power-on d2
settles "both changed" d1 103
expect "the loss is reported" wait_until 20 problem d1 "discarded revision 2, and the maintenance of d1"
