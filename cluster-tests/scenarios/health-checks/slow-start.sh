#!/bin/bash
# A recovered server starts with a small share of new connections and reaches its full weight after
# `slow_start`, on both directors. A failover lowers no weight, and an agent restart does not skip
# the ramp.
. "$(dirname "$0")/../../lib.sh"

expect "the cluster serves" wait_until 20 serves
sed 's/^scheduler = .*/&\nslow_start = "20s"/' "$LVS_LAB_CLUSTER" >"$SCRATCH/slow.toml"
show_output on d1 lvs-agent plan "$SCRATCH/slow.toml"
expect "plan shows the slow start" grep -qF 'slow_start (unset) -> "20s"' "$SCRATCH/last-output"
show_output on d1 lvs-agent apply "$SCRATCH/slow.toml"
# weight DIRECTOR SERVER: its IPVS weight, which slow start scales to ten times the configured one.
# weights DIRECTOR WEIGHTS: compares those of r1, r2 and r3.
weight() { on "$1" ipvsadm -Ln | awk -v server="$(address "$2"):80" '$1 == "->" && $2 == server { print $4 }'; }
weights() { [ "$(weight "$1" r1) $(weight "$1" r2) $(weight "$1" r3)" = "$2" ]; }
expect "enabling slow_start leaves all servers at full weight" wait_until 3 both weights "10 10 10"

crash-web r1
expect "r1 is out" wait_until 10 both weights "0 10 10"
# Records each distinct weight of r1 on the standby, in order.
standby=$(other "$(holder)")
risen() {
  local now before=""
  while [ "$before" != 10 ]; do
    now=$(weight "$standby" r1)
    [ "$now" = "$before" ] || printf '%s ' "$now"
    before=$now
    sleep 0.25
  done
}
start-web r1
expect "r1 is back" wait_until 10 sends_to d1 r1
# True once the host's kernel has the current revision.
is_ready() { [ "$(status "$1" "(.nodes[] | select(.name == \"$1\") | .revision) == .cluster.revision")" = true ]; }
now_ms BEGUN
start risen risen
probe_shares probe "http://$VIP/" --every 10 --for 4
expect_eq "its weight on d2 at first" "$(weight d2 r1)" 1
show_output on d1 lvs-agent explain r1
expect "explain reports it" grep -qE 'weight +1, slow start: currently 10% of its weight' "$SCRATCH/last-output"
show_output on d1 lvs-agent status
expect "status reports it" grep -qE 'slow start: currently [12]0% of its weight' "$SCRATCH/last-output"
collect probe
expect_eq "failed requests" "$(value failed "$LINE")" 0
expect_le "requests to r1 of 400 at first" "$(requests r1 "$LINE")" 80
expect_ge "requests to r1 of 400 at first" "$(requests r1 "$LINE")" 5

sleep 6
former=$(holder) && next=$(other "$former")
rising=$(weight "$next" r1)
expect_ge "the standby's weight of r1 by then" "$rising" 4
stop-agent "$former"
expect "$next takes the VIP over" wait_until 5 holds "$next"
expect "and gives r1 no less, and the others all" weights "$next" "$(weight "$next" r1) 10 10"
expect_ge "the weight of r1 after the takeover" "$(weight "$next" r1)" "$rising"
stopped_at=$(weight "$former" r1)
start-agent "$former"
expect "$former has applied the configuration again" wait_until 10 is_ready "$former"
expect_ge "the weight of r1 on $former after its restart" "$(weight "$former" r1)" "$stopped_at"
expect_le "the weight of r1 on $former after its restart" "$(weight "$former" r1)" $((stopped_at + 2))
expect "it reaches its full weight" wait_until 20 weights "$next" "10 10 10"
now_ms NOW
expect_ge rise_ms $((NOW - BEGUN)) 18000
expect_le rise_ms $((NOW - BEGUN)) 23000
expect "and on $former" wait_until 20 weights "$former" "10 10 10"
restart_former() { stop-agent "$former" && start-agent "$former" && wait_until 10 is_ready "$former"; }
expect "$former's agent is restarted once more" restart_former
expect "an agent that starts gives all their full weights" weights "$former" "10 10 10"
wait "${PIDS[risen]}"
expect_eq "the weights of r1 there, in their order" "$(cat "$SCRATCH/risen")" "1 2 3 4 5 6 7 8 9 10 "

show_output on d1 lvs-agent drain r2
expect "a drained server has weight 0" wait_until 3 both weights "10 0 10"
show_output on d1 lvs-agent enable r2
expect "and a slow start after that" wait_until 3 both weights "10 1 10"
show_output on d1 lvs-agent apply "$LVS_LAB_CLUSTER"
expect "without the key the file's weights are in IPVS" wait_until 3 both weights "1 1 1"
