#!/bin/bash
# `timing` changes the profile of a running cluster in both directions, without a failed request or a
# second holder, and the new lease is in effect afterwards.
# lab: -- two changes of half a minute each
. "$(dirname "$0")/../../lib.sh"

runs() { local host && for host in d1 d2 r1 r2 r3; do [ "$(on $host lvs-agent timing --json 2>/dev/null | jq -r .running)" = "$1" ] || return; done; }
changes_to() {
  traffic 120
  expect "timing $1 succeeds" show_output on d2 lvs-agent timing "$1"
  expect "every node runs $1" runs "$1"
  sleep 2
  undisturbed
}
# moves_in_pause: prints the changes of holder while its agent is frozen for a second.
moves_in_pause() {
  local pids && mapfile -t pids < <(agent-pids "$(holder)" | awk '{ print $2 }')
  watch-holders --every 20 --no-arp --for 2 >"$SCRATCH/pause" &
  kill -STOP "${pids[@]}" && sleep 1 && kill -CONT "${pids[@]}"
  wait $! && value changes "$(cat "$SCRATCH/pause")"
}

changes_to wan
expect_eq "moves in a pause with wan" "$(moves_in_pause)" 0
changes_to lan
expect_ge moves_in_a_pause_with_lan "$(moves_in_pause)" 1
expect "repeating it changes nothing" eval '[ "$(on d1 lvs-agent timing lan --json | jq .changed)" = false ]'
power-off r3 && power-off "$(other "$(holder)")" && sleep 3
refused "a change with a director down" "reach" on "$(holder)" lvs-agent timing wan
