#!/bin/bash
# Essential voters leave: the sole voter of two nodes, by `leave` and by `node remove`, and two of
# three at once. The remaining node keeps a quorum and the VIP.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"

vips_alone >"$SCRATCH/vip.toml"
form-cluster --hosts d1,d2 "$SCRATCH/vip.toml" >"$SCRATCH/formed" || { cat "$SCRATCH/formed" && give_up "no cluster of two directors"; }
voters() { status "$1" '.cluster.voters | join(" ")'; }
decides_alone() { [ "$(voters "$1")" = "$1" ] && [ "$(status "$1" .cluster.quorum)" = true ] && [ "$(holder)" = "$1" ]; }
applies() { on "$1" lvs-agent apply "$SCRATCH/vip.toml" >"$SCRATCH/applied" 2>&1 || { cat "$SCRATCH/applied" && false; }; }
comes_back() { on "$1" lvs-agent join "$(address "$2")" --token "$(token "$2" --roles director,real-server)" >"$SCRATCH/joined" 2>&1 || { cat "$SCRATCH/joined" && false; }; }
reachable_count_is() { [ "$(status "$1" '[.nodes[] | select(.reachable)] | length')" = "$2" ]; }

expect_eq "the voters" "$(voters d1)" d1
expect "the founder leaves before d2 is ready" on d1 lvs-agent leave --yes
expect "d2 decides alone and holds the VIP" wait_until 10 decides_alone d2
figure founder_left_ms "$WAITED"
expect "d2 accepts a configuration change" applies d2

expect "d1 comes back" comes_back d1 d2
expect_eq "the voters" "$(voters d1)" d2
# The other node removes the sole voter while it runs.
expect "d1 removes d2" on d1 lvs-agent node remove d2 --yes
expect "d1 decides alone and holds the VIP" wait_until 10 decides_alone d1
figure only_voter_removed_ms "$WAITED"
expect "d1 accepts a configuration change" applies d1
expect "d2 cleans up" on d2 lvs-agent leave

expect "d2 comes back" wait_until 10 comes_back d2 d1
start-agent r1
expect "the agent of r1 answers" wait_until 10 answers r1
expect "r1 comes" on r1 lvs-agent join "$(address d1)" --token "$(token d1)"
three() { [ "$(status d1 '.cluster.voters | length')" = 3 ] && reachable_count_is d1 3; }
expect "three vote" wait_until 60 three
# One may be refused until the other has left, so retry.
leaves() { wait_until 20 on "$1" lvs-agent leave; }
for host in d2 r1; do leaves $host >"$SCRATCH/left.$host" 2>&1 & PIDS[$host]=$!; done
for host in d2 r1; do
  wait "${PIDS[$host]}"
  verdict "$([ $? = 0 ] && echo yes || echo no)" "$host leaves at the same time"
  cat "$SCRATCH/left.$host"
done
expect "d1 decides alone and holds the VIP" wait_until 10 decides_alone d1
expect "d1 accepts a configuration change" applies d1
