#!/bin/bash
# One `join` succeeds although the worker restarts during it, or the cluster's state arrives late.
# lab: --cluster none --packages nft:nftables
. "$(dirname "$0")/../lib.sh"

kill_worker() { agent-pids "$1" | awk '$1 == "worker" { print $2 }' | xargs kill -9; }
# block HOST: it can reach the others, but accepts no connection, so it gets no Raft log.
block() { on "$1" nft 'add table inet fw; add chain inet fw input { type filter hook input priority 0; }; add rule inet fw input tcp dport 7400 drop'; }
unblock() { on "$1" nft delete table inet fw; }
begin_join() { start "join-$1" on "$1" lvs-agent join 10.0.0.11 --token "$(token d1)"; }
expect_joined() {
  expect "$2" wait "${PIDS[join-$1]}"
  cat "$SCRATCH/join-$1"
  expect "$1 is a reachable member" wait_until 10 sees_reachable d1 "$1"
}

vips_alone >"$SCRATCH/vip.toml"
form-cluster --hosts d1,d2 "$SCRATCH/vip.toml" || give_up "no cluster"
start-agent r1 r2 r3
for host in r1 r2 r3; do wait_until 10 answers $host || give_up "the agent of $host does not answer"; done

cut r1 && begin_join r1 && sleep 1
kill_worker r1 && heal
expect_joined r1 "the worker restarts before the node is admitted"

block r2 && begin_join r2 && sleep 2
kill_worker r2 && unblock r2
expect_joined r2 "the worker restarts after the node is admitted"

block r3 && begin_join r3 && sleep 25
unblock r3
expect_joined r3 "the state arrives after 25 s"
