#!/bin/bash
# `kill -9` of the holder's worker fails no request and moves no VIP. Measures the outage after
# `kill -9` of the guard, and of keepalived's VRRP child.
# lab: --figures --cluster none --timeout 300
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/phases.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"

for setting in default 50ms; do
  keepalived_as $setting
  sleep 2
  for ((n = 1; n <= TIMES; n++)); do
    start watch watch-holders --every 2 --arp-every 2 --for 6
    outage_of kill_vrrp_child.keepalived_$setting $n "$PERIOD" 6 kill -9 "$(keepalived_pid d1 vrrp)"
    keep kill_vrrp_child.keepalived_$setting.failed "$(value failed "$LINE")"
    collect watch
    keep kill_vrrp_child.keepalived_$setting.macs "$(value arp_macs_max "$LINE")"
    # keepalived backs off before restarting a child that died again, so restart keepalived each
    # round.
    pid=$(keepalived_pid d1)
    kill -TERM "$pid"
    wait_until 10 not kill -0 "$pid" 2>/dev/null || give_up "keepalived of d1 does not end"
    keepalived_start d1
    keepalived_serves
    sleep 1
  done
  keepalived_teardown
done

# killed NAME N PROCESS: kills this process on the holder, and records the outage and the holders
# (sampled every 2 ms).
killed() {
  local pid
  pid=$(agent-pids "$(holder)" | sed -n "s/^$3 //p")
  start watch watch-holders --every 2 --arp-every 2 --for 5 --log "$SCRATCH/watch.log"
  outage_of "$1" "$2" 75 5 kill -9 "$pid"
  keep "$1.failed" "$(value failed "$LINE")"
  collect watch
  keep "$1.moves" "$(value changes "$LINE")"
  keep "$1.macs" "$(value arp_macs_max "$LINE")"
  # Total time during which both kernels had the address.
  keep "$1.both_ms" "$(awk '$2 ~ /[+]/ { since = $1; next } since != "" { sum += $1 - since; since = "" } END { printf "%d\n", sum }' "$SCRATCH/watch.log")"
}

form_with lan
for ((n = 1; n <= TIMES; n++)); do
  killed kill_worker $n worker
  wait_healthy
  # The guard backs off after repeated worker deaths, so restart it each round.
  restart "$(holder)"
done
# The agent stays down until the probe has finished.
for ((n = 1; n <= TIMES; n++)); do
  director=$(holder)
  killed kill_guard $n guard
  start-agent "$director"
  wait_healthy
done

summary kill_worker 10 10
summary kill_worker.failed 0 0
summary kill_worker.moves 0 0
summary kill_worker.macs 1 1
summary kill_guard - 20
summary kill_guard.macs 1 1
summary kill_guard.both_ms - -
summary kill_guard.failed - -
summary kill_vrrp_child.keepalived_default - -
summary kill_vrrp_child.keepalived_default.failed - -
summary kill_vrrp_child.keepalived_50ms - -
summary kill_vrrp_child.keepalived_50ms.failed - -
