#!/bin/bash
# `restart` replaces each node's worker under traffic, with no failed request and no VIP move. Under
# systemd it also restarts the guard, which hands over its VIP. A node that the cluster cannot spare
# is not restarted.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/systemd.sh"

process() { agent-pids "$2" | sed -n "s/^$1 //p"; }
ended=0
ends_with() { # STATUS WORDS CMD…
  ended=0
  show_output "${@:3}" || ended=$?
  [ $ended = "$1" ] && grep -qE -- "$2" "$SCRATCH/last-output"
}

expect "the cluster serves at first" wait_until 20 serves
director=$(holder)
traffic 120
sleep 1
for host in r1 r2 r3 "$(other "$director")" "$director"; do
  guard=$(process guard $host) worker=$(process worker $host)
  expect "the worker of $host is replaced" show_output on $host lvs-agent restart --json
  expect_eq "restarted on $host" "$(jq -r .restarted "$SCRATCH/last-output")" worker
  figure "worker_ms.$host" "$(jq '[.steps[] | select(.step | startswith("worker")) | .ms] | add' "$SCRATCH/last-output")"
  expect_eq "guard of $host" "$(process guard $host)" "$guard"
  expect "another worker runs on $host" not [ "$(process worker $host)" = "$worker" ]
done
expect "every server is in on both directors" both sends_to_all
sleep 3
undisturbed

# No other director can take the VIP, so nothing is restarted.
stop-agent "$(other "$director")"
expect "$director sees it as unreachable" wait_until 10 not sees_reachable "$director" "$(other "$director")"
before=$(agent-pids "$director")
now_ms begun
expect "the holder is not restarted while the other director is down" \
  ends_with 4 "nothing was restarted: after 5 s, still waiting for .*another director that can take VIP group web: $(other "$director") is unreachable" \
  on "$director" lvs-agent restart --timeout 5
now_ms now
expect_le gave_up_after_ms $((now - begun)) 7000
expect_eq "processes of the holder" "$(agent-pids "$director")" "$before"
start-agent "$(other "$director")"
expect "the restart succeeds once the other director is back" show_output on "$director" lvs-agent restart
expect "the output reports that the guard still runs the old version" grep -q '^the worker now runs lvs-agent .*the guard still runs [0-9]' "$SCRATCH/last-output"
# Without a running agent.
stop-agent r3
expect "without an agent it reports it" ends_with 3 'the agent is not running' on r3 lvs-agent restart
start-agent r3

# Now systemd runs the agents of the holder and of one real server.
for host in "$director" r1; do
  expect "systemd runs on $host" boot "$host" lvs-agent.service
  expect "lvs-agent is active on $host" wait_until 30 active "$host"
  expect "it is in the cluster" wait_until 20 says "$host" ' of cluster '
done
expect "the cluster serves" wait_until 20 serves
if ! holds "$director"; then
  # Move the VIP back to the director under test.
  expect "the other director is withdrawn" show_output on "$(other "$director")" lvs-agent withdraw
  expect "the VIP is on $director" wait_until 10 holds "$director"
  stop-agent "$(other "$director")" && start-agent "$(other "$director")"
  expect "the cluster serves again" wait_until 20 serves
fi
start probe on c probe http "http://$VIP/" --every 20 --for 60 --log "$LVS_LAB_LOG/probe2.log"
start watch watch-holders --every 20 --arp-every 500 --for 60
sleep 1
for host in r1 "$director"; do
  main=$(property $host MainPID)
  expect "the agent of $host is restarted" show_output inside $host /run/lvs/lvs-agent restart --json
  expect_eq "restarted on $host" "$(jq -r .restarted "$SCRATCH/last-output")" all
  figure "restart_ms.$host" "$(jq '[.steps[].ms] | add' "$SCRATCH/last-output")"
  expect "another guard runs on $host" not [ "$(property $host MainPID)" = "$main" ]
done
expect "the VIP is on the other director" holds "$(other "$director")"
expect "the cluster serves after that" wait_until 20 serves
sleep 3
expect "requests and watch ran to the end" end probe watch
collect probe
expect_eq failed "$(value failed "$LINE")" 0
grep -v " ok" "$LVS_LAB_LOG/probe2.log" | head -n 5
collect watch
# A handover is two changes: both directors have the VIP, then only the new one.
expect_eq "changes of holder" "$(value changes "$LINE")" 2
expect_eq "most MACs that answer ARP" "$(value arp_macs_max "$LINE")" 1
[ $BROKEN = 0 ] || tail -n 40 "$SCRATCH"/systemd.*.log
