#!/bin/bash
# While the workers of one or both directors get hardly any CPU time, no VIP moves, no healthy server
# leaves, and the only condition names the cause. A server that dies meanwhile still leaves.
# lab: -- it watches for some time
. "$(dirname "$0")/../../lib.sh"

# starve HOST: its worker runs for 10 ms after each stop of 0.3 to 0.9 s, until `feed`.
stop_and_go() {
  RANDOM=$2
  trap 'kill -CONT "$1"; exit' TERM
  while kill -STOP "$1"; do sleep "0.$((300 + RANDOM % 600))" && kill -CONT "$1" && sleep 0.01; done
}
starve() { start "starve-$1" stop_and_go "$(agent-pids "$1" | sed -n 's/^worker //p')" "${1#d}"; }
feed() { end "starve-$1" && wait "${PIDS[starve-$1]}"; }
alarms() { status r3 '[.conditions[] | select(.severity != "info") | "\(.code) \(.subject)"] | sort | join(", ")'; }
has_alarms() { [ "$(alarms)" = "$1" ]; }
events() { ask r3 events --json | jq -r "select($1) | .text"; }
is_out() { ! sends_to "$first" "$1"; }

wait_until 20 serves || give_up "the cluster does not serve"
POLL=0.5 wait_until 20 has_alarms '' || give_up "it has the conditions $(alarms)"
first=$(holder)
traffic 120

echo "== The active director"
starve "$first" && sleep 12
expect_eq "the conditions" "$(alarms)" "node_overloaded $first"

echo "== Both directors"
starve "$(other "$first")" && sleep 20
expect_eq "the conditions" "$(alarms)" "node_overloaded d1, node_overloaded d2"
undisturbed
expect_eq "servers that were found down" "$(events '.kind == "server-down"')" ""

echo "== Servers die"
crash-web r1
POLL=0.25 expect "a crashed program leaves" wait_until 10 is_out r1
figure crash_ms "$WAITED"
power-off r2
POLL=0.25 expect "a dead machine leaves" wait_until 10 is_out r2
figure power_ms "$WAITED"

feed d1 && feed d2
POLL=1 expect "the warning ends" wait_until 20 not problem r3 'short of CPU'
expect "the VIP has stayed" holds "$first"
expect_eq "critical events" "$(events '.text | test("critical")')" ""
