# The results of ordinary-day: the table, and the comparison of the agent with its peers.
# shellcheck shell=bash

COUNTS=(failed broken hanging)
# RESULT[EVENT LANE KEY] is a value from the report of clients.py.
declare -A RESULT=()

# record_report EVENT: reads the report from standard input, and copies it to clients.log.
record_report() {
  local lane fields field
  while read -r lane fields; do
    echo "$1 $lane $fields" >>"$LVS_LAB_LOG/clients.log"
    for field in $fields; do RESULT[$1 $lane ${field%%=*}]=${field#*=}; done
  done
}

# cell LANE EVENT…: prints the three counts and the slow requests, summed over the events.
cell() {
  local count event sum sums=()
  for count in "${COUNTS[@]}" slow; do
    sum=0
    for event in "${@:2}"; do sum=$((sum + ${RESULT[$event $1 $count]})); done
    sums+=("$sum")
  done
  printf '%s / %s / %s / %s' "${sums[@]}"
}

print_table() { # SCHEDULER
  local event lane lanes
  mapfile -t lanes < <(printf '%s\n' "${ALL_LANES[@]}" | grep -- "-$1$" | LC_ALL=C sort)
  printf '\n| %-40s |' "$1: failed / broken / hanging / slow"
  printf ' %-20s |' "${lanes[@]%-*}"
  for event in $EVENTS; do
    printf '\n| %-40s |' "${TITLE[$event]}"
    for lane in "${lanes[@]}"; do printf ' %-20s |' "$(cell "$lane" "$event")"; done
  done
  printf '\n| %-40s |' total
  # shellcheck disable=SC2086
  for lane in "${lanes[@]}"; do printf ' %-20s |' "$(cell "$lane" $EVENTS)"; done
  echo
}
print_tables() { local scheduler && for scheduler in $SCHEDULERS; do print_table "$scheduler"; done; }

# excess EVENT LANE OTHER: prints each count in which LANE is worse than the other lane.
excess() {
  local count ours theirs
  for count in "${COUNTS[@]}"; do
    ours=${RESULT[$1 $2 $count]} theirs=${RESULT[$1 $3 $count]}
    [ "$ours" -le "$theirs" ] || printf '; %s has %s %s against %s' "$2" "$ours" $count "$theirs"
  done
}

# check_validity EVENT: gives up if the event did not happen as declared.
check_validity() {
  local lane
  for lane in "${LANES[@]}"; do
    [ "${RESULT[$1 $lane failed_before]:-}" = 0 ] || give_up "$1: $lane did not serve before the event"
    [ "${RESULT[$1 $lane doomed_survivors]}" = 0 ] || give_up "$1: connections of $lane survived their server"
  done
}

# expect_no_worse TOOL PEER: in each event, with the same method and scheduler.
expect_no_worse() {
  local event scheduler method worse
  for event in $EVENTS; do
    worse=''
    for scheduler in $SCHEDULERS; do for method in $METHODS; do
      worse+=$(excess "$event" "$1-$method-$scheduler" "$2-$method-$scheduler")
    done; done
    expect "$event: no count of $1 is worse than that of $2$worse" test -z "$worse"
  done
}

# expect_no_more_failures TOOL PROXY: in each event, with the same scheduler. A proxy has no method.
expect_no_more_failures() {
  local event scheduler method ours theirs worse
  for event in $EVENTS; do
    worse=''
    for scheduler in $SCHEDULERS; do for method in $METHODS; do
      ours=${RESULT[$event $1-$method-$scheduler failed]} theirs=${RESULT[$event $2-proxy-$scheduler failed]}
      [ "$ours" -le "$theirs" ] || worse+="; $method-$scheduler has $ours against $theirs"
    done; done
    expect "$event: $1 fails no more requests than $2$worse" test -z "$worse"
  done
}

# check_isolation EVENT REPORT: REPORT is the output of wait-pool. The scenario `isolation` has the
# tight bounds.
check_isolation() {
  local lane last=0 sent
  for lane in $(lanes_of agent); do
    sent=${RESULT[$1 $lane last_failed_ms]}
    [ "$sent" -le "$last" ] || last=$sent
  done
  expect_le "$1.out_of_rotation_ms" "$(value waited_ms "$2" | sort -n | sed -n 2p)" 2000
  expect_le "$1.last_failed_request_ms" "$last" 2000
}
