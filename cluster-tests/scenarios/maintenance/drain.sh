#!/bin/bash
# A drained server keeps its connections and gets no new ones until it is enabled, even across a
# leader change and killed agents. A disabled server is removed at once.
# lab: --gate -- waits for the connections to close
. "$(dirname "$0")/../../lib.sh"

expect "the cluster serves" wait_until 20 serves
for n in 1 2 3 4 5 6; do start "echo$n" on c probe tcp "$VIP:80" --every 50 --for 30; done
# active DIRECTOR SERVER: prints the number of established connections.
# weighs DIRECTOR SERVER WEIGHT: true if the server has this weight in IPVS (empty: absent).
column() { on "$1" ipvsadm -Ln | awk -v server="$(address "$2"):80" -v at="$3" '$1 == "->" && $2 == server { print $at }'; }
active() { column "$1" "$2" 5; }
weighs() { [ "$(column "$1" "$2" 4)" = "$3" ]; }
spread() { local server && for server in r1 r2 r3; do [ "$(active "$(holder)" $server)" = 2 ] || return 1; done; }
expect "each server has two connections" wait_until 5 spread
state_of() { status d1 ".services[0].servers[] | select(.name == \"$1\") | \"\(.state) \(.maintenance.state) \(.maintenance.connections)\""; }
state_is() { [ "$(state_of "$1")" = "$2" ]; }

show_output on d1 lvs-agent drain r1 --wait --timeout 1s
expect_eq "exit status of a drain that takes too long" $? 11
expect "r1 has weight 0 on both directors" both weighs r1 0
expect "status shows its connections" state_is r1 "out drained 2"
show_output on r2 lvs-agent explain r1
expect "explain shows them on any node" grep -q "drained since .*, 2 connections" "$SCRATCH/last-output"
start probe on c probe http "http://$VIP/" --every 20 --for 60
start drain on d1 lvs-agent drain http/r1 --wait --timeout 60s
now_ms BEGUN

worker() { agent-pids "$1" | awk '$1 == "worker" { print $2; exit }'; }
leader() { status "$(other "$former")" '.cluster.leader // ""'; }
former=$(status d1 .cluster.leader)
# A killed worker restarts before an election can happen, so stop it first.
held=$(worker "$former")
kill -STOP "$held"
led_anew() { local now && now=$(leader) && [ -n "$now" ] && [ "$now" != "$former" ]; }
expect "another node leads than $former" wait_until 8 led_anew
kill -9 "$held" "$(worker d1)" 2>/dev/null
expect "r1 is still drained" wait_until 10 state_is r1 "out drained 2"
expect "both directors give it nothing new" both weighs r1 0
expect "the drain waits" kill -0 "${PIDS[drain]}"

for n in 1 2 3 4 5 6; do
  collect "echo$n"
  expect_eq "end of connection $n" "$(value end "$LINE")" alive
done
expect "the drain ends with the connections" wait "${PIDS[drain]}"
cat "$SCRATCH/drain"
now_ms NOW
expect_le drain_ms $((NOW - BEGUN)) 33000
standby=$(other "$(holder)")
power-off "$standby"
power-on "$standby"
expect "a director that was off knows that r1 is drained" wait_until 20 both weighs r1 0
expect "the probe ran to the end" end probe
collect probe
expect_eq "failed requests" "$(value failed "$LINE")" 0
expect_eq "new requests to r1" "$(requests r1 "$LINE")" 0

show_output on d2 lvs-agent disable r2
gone() { [ -z "$(column "$1" "$2" 4)" ]; }
expect "a disabled server is out of IPVS" wait_until 2 both gone r2
sed 's/^scheduler = .*/scheduler = "rr"/' "$LVS_LAB_CLUSTER" >"$SCRATCH/rr.toml"
show_output on d1 lvs-agent apply "$SCRATCH/rr.toml"
expect "apply lists the drained and disabled servers" grep -q "note: http/r1 is drained, http/r2 is disabled" "$SCRATCH/last-output"
show_output on d1 lvs-agent plan --exit-code "$SCRATCH/rr.toml"
expect_eq "exit status of a plan without changes" $? 0
expect "r1 stays drained" both weighs r1 0
expect "r2 stays disabled" both gone r2
show_output on d1 lvs-agent drain r3 --yes
expect "draining the last server causes a warning" grep -q "warning: service http: no server accepts new connections now" "$SCRATCH/last-output"
expect "the last server is drained" wait_until 2 both weighs r3 0

for server in r1 r2 r3; do show_output on d1 lvs-agent enable "$server"; done
expect "all are back" wait_until 5 serves
show_output on d1 lvs-agent weight r1 7
expect "a weight manually is in IPVS" wait_until 2 both weighs r1 7
show_output on d1 lvs-agent weight r1 --reset
expect "--reset restores the configured weight" wait_until 2 both weighs r1 1
probe_shares probe "http://$VIP/" --every 20 --for 2
collect probe
expect_eq "failed requests at last" "$(value failed "$LINE")" 0
expect_ge "requests to r1 at last" "$(requests r1 "$LINE")" 20
