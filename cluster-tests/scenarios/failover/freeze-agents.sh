#!/bin/bash
# The holder's guard, worker or both are stopped with SIGSTOP for 10 s. Two MACs never answer ARP,
# and the outage is at most one lease.
# lab:
. "$(dirname "$0")/../../lib.sh"

# frozen PROCESS…: stops these processes of the holder for 10 s.
frozen() {
  local first name which=("$@")
  name=$(IFS=_ && echo "${which[*]}") first=$(holder)
  local pids=()
  for name in "${which[@]}"; do pids+=("$(agent-pids "$first" | sed -n "s/^$name //p")"); done
  name=$(IFS=_ && echo "${which[*]}")
  start probe on c probe http "http://$VIP/" --every 5 --for 3
  start watch watch-holders --every 2 --arp-every 2 --for 3
  sleep 1
  kill -STOP "${pids[@]}"
  collect probe
  expect_le "outage_ms_$name" "$(value outage_ms "$LINE")" "$OUTAGE"
  collect watch
  expect_eq "$name: most MACs that answer ARP" "$(value arp_macs_max "$LINE")" 1
  sleep 7.5
  start watch watch-holders --every 2 --arp-every 2 --for 2
  sleep 0.5
  kill -CONT "${pids[@]}"
  collect watch
  expect_eq "$name: most MACs that answer ARP after it resumes" "$(value arp_macs_max "$LINE")" 1
  expect "the cluster serves again" wait_until 30 serves
}

OUTAGE=50
frozen guard worker
frozen guard
# The guard keeps the VIP and kills the hung worker. The new worker has the configuration within 10
# s.
OUTAGE=10
frozen worker
