#!/bin/bash
# Voters whose disks take 300 ms for each sync elect a leader and keep it, changes succeed, and
# status names the slow disks until they recover.
# lab: --packages strace:strace
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/lifecycle.sh"

leader=$(status d1 .cluster.leader) && director=$(other "$leader")
tracers=()
for host in d1 d2 r1 r2 r3; do
  [ $host != "$leader" ] || continue
  thread=$(grep -l raft-log /proc/"$(agent-pids $host | awk '$1 == "worker" { print $2 }')"/task/*/comm | awk -F/ '{ print $5 }')
  strace -qq -o /dev/null -e trace=fsync,fdatasync -e inject=fsync,fdatasync:delay_enter=300ms -p "$thread" &
  tracers+=($!)
done
sleep 0.5
power-off "$leader"
expect "a leader is elected" wait_until 30 eval '[ "$(status "$director" ".cluster | .quorum and .leader != \"$leader\"")" = true ]'
figure election_ms "$WAITED"
sleep 3
term=$(status "$director" .cluster.term)
for weight in 2 3 4; do expect "a change succeeds" apply_weight "$director" $weight; done
sleep 12
expect_eq "the term after that" "$(status "$director" .cluster.term)" "$term"
expect "status names the slow disk" problem "$director" "disk of node $director is slow"
kill "${tracers[@]}"
POLL=2 expect "and stops when it is fast again" wait_until 40 not problem "$director" "is slow"
