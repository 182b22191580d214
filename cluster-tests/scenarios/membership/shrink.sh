#!/bin/bash
# A cluster of three shrinks to one node. An interrupted `restart` can be repeated, voters leave
# without an outage or an alarm, and a change that cannot commit does not block `recover`.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"

vips_alone >"$SCRATCH/cluster.toml"
form-cluster --hosts d1,d2,r1 "$SCRATCH/cluster.toml" || give_up "no cluster"
has_voters() { [ "$(status "$1" '.cluster.voters | length')" = "$2" ]; }
# leaves HOST: it holds the VIP, and only one director remains.
leaves() {
  holds "$1" || on "$1" lvs-agent switchover web --to "$1" >/dev/null
  mark
  start watch watch-holders --every 5 --for 2
  expect "$1 leaves" show_output on "$1" lvs-agent leave --yes
  collect watch
  expect_le "unheld_ms_$1" "$(value unheld_ms "$LINE")" 20
  expect "no lease is lost" not logged "lease expired|lease quorum lost" d1 d2
  expect "$1 raises no alarm" not logged "critical condition|was removed" "$1"
}
# `join` returns a moment before gossip shows the node as reachable.
rejoins() { on "$1" lvs-agent join "$(address "$2")" --token "$(token "$2" --roles director)" && wait_until 1 sees_reachable "$2" "$1"; }

wait_until 10 has_voters d1 3 || give_up "no three voters"
on r1 timeout 0.01 lvs-agent restart --force
on r1 curl -s -o /dev/null -X POST --unix-socket /run/lvs-agent/agent.sock \
  http://agent/v1/restart-worker
expect "a repeated restart succeeds" show_output on r1 lvs-agent restart --force

# One of three voters, then the only voter of a pair.
leaves d1
expect "r1 leaves" show_output on r1 lvs-agent leave --yes
rejoins d1 d2 && wait_until 10 has_voters d1 1 || give_up "no pair"
leaves d2

rejoins d2 d1 || give_up "no pair"
power-off d1
wait_until 5 eval '[ "$(status d2 .cluster.quorum)" = false ]' || give_up "d2 keeps its quorum"
start change on d2 lvs-agent keys rotate
sleep 0.2
expect "recover overtakes the change" show_output on d2 lvs-agent recover --yes
expect "the change fails" not collect change
