#!/bin/bash
# The holder's guard and worker are both killed, or stopped and resumed, with the fast and lan
# profiles. Measures the outage and checks that only one machine answers ARP.
# lab: --figures --cluster none --timeout 300 -- the cluster is restored after each fault
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/phases.sh"

# hit NAME N PERIOD_MS SIGNAL PID…: signals the processes, and records the outage and the ARP
# replies (sampled every 2 ms).
hit() {
  start watch watch-holders --every 2 --arp-every 2 --for 5
  outage_of "$1" "$2" "$3" 5 kill "${@:4}"
  keep "$1.failed" "$(value failed "$LINE")"
  collect watch
  keep "$1.macs" "$(value arp_macs_max "$LINE")"
}

for profile in fast lan; do
  form_with $profile
  for ((n = 1; n <= TIMES; n++)); do
    director=$(holder)
    mapfile -t pids < <(agent-pids "$director" | cut -d' ' -f2)
    hit killed.$profile $n "$(renewal_ms $profile)" -KILL "${pids[@]}"
    start-agent "$director"
    wait_healthy
  done
  for ((n = 1; n <= TIMES; n++)); do
    mapfile -t pids < <(agent-pids "$(holder)" | cut -d' ' -f2)
    hit stopped.$profile $n "$(renewal_ms $profile)" -STOP "${pids[@]}"
    start watch watch-holders --every 2 --arp-every 2 --for 2
    sleep 0.5
    kill -CONT "${pids[@]}"
    collect watch
    keep stopped.$profile.macs "$(value arp_macs_max "$LINE")"
    wait_healthy
  done
done

for what in killed stopped; do
  summary $what.fast - 20
  summary $what.lan - 50
  for profile in fast lan; do
    summary $what.$profile.failed - -
    summary $what.$profile.macs 1 1
  done
done
