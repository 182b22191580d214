#!/bin/bash
# With default sync, thousands of connections survive repeated rounds of power loss, preemption and
# switchover. None is reset, the returning director has all of them before it takes the VIP, and a
# busy connection stalls no longer than it would alone.
# lab: --rarely --figures --cluster none --memory 6144 --timeout 3600 -- thousands of connections stay open for a minute; the long form has 10,000 for twenty rounds (TIMES=100 for more) and 100,000 for one
. "$(dirname "$0")/../../lib.sh"
TIMES=${TIMES:-$(short_or_long 1 20)}
. "$(dirname "$0")/../../lib/phases.sh"
. "$(dirname "$0")/../../lib/sync.sh"

# known DIRECTOR: sums the per-server connection counters.
known() { on "$1" ipvsadm -Ln | awk '$1 == "->" && $4 ~ /^[0-9]+$/ { count += $5 + $6 } END { print count + 0 }'; }
knows() { [ "$(known "$1")" -ge "$2" ]; }
# listed DIRECTOR: counts the connection table instead. A connection synced before its server exists
# is forwarded, but not counted for the server until the next sync message. The kernel may skip an
# entry if the table changes between pages, so take the maximum of three reads; virtual time stands
# still meanwhile.
listed() { for _ in 1 2 3; do on "$1" grep -c ESTABLISHED /proc/net/ip_vs_conn; done | sort -n | tail -n 1; }
# has_vip DIRECTOR: true even if the other director still has the VIP too and forwards to this one.
has_vip() { holder | grep -qx "$1"; }

# stall_of NAME: records the live connection's longest stall since the previous call.
stall_of() {
  local lines
  lines=$(wc -l <"$SCRATCH/live.log")
  [ "$lines" -gt "$SEEN" ] || give_up "the live connection is over ($1): $(cat "$SCRATCH/live")"
  keep "$1" "$(sed -n "$SEEN,${lines}p" "$SCRATCH/live.log" | awk 'NR > 1 && $1 - last > most { most = $1 - last } { last = $1 } END { printf "%d", most }')"
  SEEN=$lines
}

# returns CONNECTIONS COUNT: in each of COUNT rounds, d1 loses power, returns and preempts. Then the
# VIP is switched over to d2 and back.
returns() {
  local n director found lacking=0
  for ((n = 1; n <= $2; n++)); do
    beat d1
    phase "$n" "$(renewal_ms fast)"
    power-off d1
    wait_until 3 holds d2 || give_up "d2 does not take the VIP in round $n"
    sleep 1
    stall_of "power_off_stall_ms.$1"

    mark
    power-on d1
    POLL=0.5 wait_until 120 learned d1 || give_up "d1 does not learn of the connections in round $n"
    keep "learned_after_ms.$1" "$WAITED"
    holds d2 || give_up "d1 has taken the VIP before it knew the connections, in round $n"
    POLL=0.25 wait_until 60 has_vip d1 || give_up "d1 does not take the VIP back in round $n"
    found=$(listed d1)
    keep "known_on_return.$1" "$found"
    if [ "$found" -lt "$1" ]; then
      lacking=$((lacking + 1))
      echo "d1 has $found of $1 connections in round $n: $(learning d1)"
    fi
    sleep 1
    stall_of "return_stall_ms.$1"

    for director in d2 d1; do
      show_output on $director lvs-agent switchover web --to $director --wait || give_up "the VIP is not handed over to $director in round $n"
      sleep 1
      stall_of "switchover_stall_ms.$1"
    done
  done
  expect_eq "returns of d1 to the VIP without some of $1 connections" $lacking 0
}

# Seconds between messages on each of the many connections.
EVERY=$(short_or_long 6 30)
# crowd CONNECTIONS COUNT [OPTION…]: expects CONNECTIONS connections to survive COUNT rounds.
crowd() {
  start live on c probe tcp "$VIP:80" --every 5 --for 7000 --log "$SCRATCH/live.log"
  start crowd on c probe tcp "$VIP:80" --connections "$1" --every "${EVERY}000" --for 7000 --timeout 5000 --log "$LVS_LAB_LOG/crowd.$1.log" "${@:3}"
  POLL=1 wait_until 120 both knows "$1" || give_up "both directors know $(known d1) and $(known d2) connections, not $1"
  # Each connection is synced again after 4 s.
  sleep 5
  SEEN=$(wc -l <"$SCRATCH/live.log")
  returns "$1" "$2"
  # Let every connection send through the final holder.
  sleep $((EVERY + 1))
  expect "the connections were open until now" end live crowd
  collect live
  expect_eq "the live connection" "$(value end "$LINE")" alive
  collect crowd
  expect_eq "connections that live, of $1" "$(value alive "$LINE")" "$1"
  expect_eq "connections that were reset, closed or not answered" "$(value reset "$LINE") $(value closed "$LINE") $(value unanswered "$LINE")" "0 0 0"
  expect_le "stall_ms_of_any.$1" "$(value stall_ms "$LINE")" 350
  # The client retransmits after 200 ms, by which time the VIP is back.
  summary "power_off_stall_ms.$1" 350 350
  summary "return_stall_ms.$1" 20 20
  summary "switchover_stall_ms.$1" 20 20
  summary "learned_after_ms.$1" - -
  summary "known_on_return.$1" - -
}

# One server is enough. r3 runs an agent only because it is the third voter.
{
  printf '%s\n' '[[vip]]' 'name = "web"' "addresses = [\"$VIP\"]" 'interface = "eth0"' 'prefer = ["d1"]' 'preempt = true' 'preempt_delay = "5s"'
  printf '%s\n' '[[service]]' 'name = "http"' 'vip = "web"' 'port = 80' 'forward = "dr"' '[service.check]' 'type = "http"'
  printf '%s\n' '[[service.server]]' 'name = "r3"' "address = \"$(address r3)\""
} >"$SCRATCH/cluster.toml"
setting d1 'timing = "fast"'
form-cluster --hosts d1,d2,r3 "$SCRATCH/cluster.toml" || give_up "no cluster"
expect "both directors run the backup sync daemon" wait_until 5 both runs_backup_daemon
expect "d1 has the VIP" wait_until 30 holds d1
expect "both are fit" wait_until 30 fitness_is d1 ''

crowd "$(short_or_long 2000 10000)" "$TIMES"
if [ -n "${LVS_LONG:-}" ]; then
  # One source address has about 28,000 ports.
  for last in 201 202 203 204; do on c ip addr add "10.0.0.$last/24" dev eth0; done
  crowd 100000 1 --from 10.0.0.201,10.0.0.202,10.0.0.203,10.0.0.204
fi
