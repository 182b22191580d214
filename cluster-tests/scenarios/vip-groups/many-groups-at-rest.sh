#!/bin/bash
# CPU time and packets of three idle directors' guards with 20 VIP groups of four addresses (200 in
# the long form), compared with one group.
# lab: --figures --kernel none --time real --cluster none --timeout 300
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/phases.sh"
. "$(dirname "$0")/../../lib/groups.sh"

# guard_us HOST…: total CPU time of their guards in microseconds. sent HOST…: total packets sent,
# most of which are lease datagrams.
guard_us() { local host pid && for host in "$@"; do pid=$(agent-pids "$host" | sed -n 's/^guard //p') && cat "/proc/$pid/task/"*/schedstat; done | awk '{ ns += $1 } END { printf "%d\n", ns / 1000 }'; }
sent() { local host && for host in "$@"; do cat "/sys/class/net/$host-0/statistics/rx_packets"; done | awk '{ n += $1 } END { print n }'; }
# at_rest GROUPS: measures CPU time and packets per second for ten seconds, summed over the
# directors.
at_rest() {
  local begun now us packets
  sleep 3
  now_ms begun
  us=$(guard_us "${DIRECTORS[@]}") packets=$(sent d1 d2 r1 r2 r3)
  sleep 10
  us=$(($(guard_us "${DIRECTORS[@]}") - us)) packets=$(($(sent d1 d2 r1 r2 r3) - packets))
  now_ms now
  keep "guards_us_per_s.groups_$1" $((us * 1000 / (now - begun)))
  keep "packets_per_s.groups_$1" $((packets * 1000 / (now - begun)))
}

directors_form
for ((n = 1; n <= $(short_or_long 1 3); n++)); do at_rest 1; done
# One machine does the work of five nodes here, and 200 groups overload a small one.
for many in $(short_or_long 20 "20 200"); do
  apply_groups "$many"
  for ((n = 1; n <= $(short_or_long 1 3); n++)); do at_rest "$many"; done
  expect "all of $many groups are still held" all_held "$many" "${DIRECTORS[@]}"
done
summary guards_us_per_s.groups_1 - -
summary packets_per_s.groups_1 - -
read -ra one <<<"${KEPT[guards_us_per_s.groups_1]}"
for many in $(short_or_long 20 "20 200"); do
  missed "guards_us_per_s.groups_$many" - $((3 * one[0]))
  summary "packets_per_s.groups_$many" - -
done
