#!/bin/bash
# Measures how soon a failed real server is out of IPVS on both directors, and how many of 50
# requests a second fail. Covers a web server crash and a power loss, with and without an agent.
# lab: --timeout 3600 -- the long form repeats everything twenty times
. "$(dirname "$0")/../../lib.sh"

RUNS=$(short_or_long 1 20)
silence() { power-off "$1"; }
unsilence() { power-on "$1"; }
# Without an agent a script puts the VIP on lo.
has_no_agent() { stop-agent "$1" && on "$1" sh "$SCRATCH/lvs_real" start >/dev/null; }
unsilence_agentless() { power-on "$1" && has_no_agent "$1"; }
# middle VALUE…: prints minimum, median and maximum.
middle() { printf '%s\n' "$@" | sort -n | awk '{ value[NR] = $1 } END { print value[1], value[int((NR + 1) / 2)], value[NR] }'; }
# fails NAME FAULT REPAIR MEDIAN-BOUND MAX-BOUND SERVER…: the servers fail in turn, to avoid flap
# damping.
fails() {
  local name=$1 fault=$2 repair=$3 median_most=$4 most=$5 times=() failed=() begun now run victim lowest median highest
  shift 5
  for ((run = 0; run < RUNS; run++)); do
    victim=${*:run%$#+1:1}
    wait_until 90 serves || give_up "$name: not all servers come back"
    # Shift the fault within the check interval on each run.
    sleep "$(short_or_long 1 15).$((run * 10 / RUNS))37"
    start probe on c probe http "http://$VIP/" --every 20 --for 30
    sleep 0.5
    now_ms begun
    "$fault" "$victim"
    wait-pool "$victim" d1 d2 --out --within 20 >/dev/null || give_up "$name: $victim stays in"
    now_ms now
    sleep 0.3
    end probe
    collect probe >/dev/null
    times+=($((now - begun))) failed+=("$(value failed "$LINE")")
    "$repair" "$victim"
  done
  read -r lowest median highest < <(middle "${times[@]}")
  figure "$name.isolated_ms" "$lowest / $median / $highest"
  figure "$name.failed_requests" "$(middle "${failed[@]}")"
  MOST_FAILED=$(printf '%s\n' "${failed[@]}" | sort -n | tail -n 1)
  expect_le "$name.median_ms" "$median" "$median_most"
  expect_le "$name.max_ms" "$highest" "$most"
}
sed 's/^scheduler = .*/scheduler = "rr"/' "$LVS_LAB_CLUSTER" >"$SCRATCH/rr.toml"
on d1 lvs-agent apply "$SCRATCH/rr.toml" >/dev/null || give_up "the configuration is not applied"
fails crash.agent crash-web start-web 100 100 r1 r2 r3
expect_le crash.agent.failed_requests_max "$MOST_FAILED" 2
fails silence.agent silence unsilence 700 700 r2 r3 r1

sed 's/^address = "10.0.0.2[12]"/&\nagentless = true/' "$SCRATCH/rr.toml" >"$SCRATCH/agentless.toml"
on d1 lvs-agent apply "$SCRATCH/agentless.toml" >/dev/null || give_up "r1 and r2 are not made agentless"
lvs-agent realserver-script --os linux --vip "$VIP" >"$SCRATCH/lvs_real"
has_no_agent r1 && has_no_agent r2
fails crash.agentless crash-web start-web 500 1200 r1 r2
fails silence.agentless silence unsilence_agentless 1500 1500 r2 r1
