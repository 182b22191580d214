#!/bin/bash
# One `join` succeeds although the worker restarts during it. A blocked port fails it within 15 s,
# and the same command works once that is corrected.
# lab: --cluster none --real-servers 6 --packages nft:nftables
. "$(dirname "$0")/../../lib.sh"

kill_worker() { agent-pids "$1" | awk '$1 == "worker" { print $2 }' | xargs kill -9; }
# block HOST [MATCH]: drops incoming packets. By default it accepts no connection, so it gets no
# Raft log.
block() { on "$1" nft "add table inet fw; add chain inet fw input { type filter hook input priority 0; }; add rule inet fw input ${2:-tcp dport 7400} drop"; }
unblock() { on "$1" nft delete table inet fw; }
begin_join() { start "join-$1" on "$1" lvs-agent join 10.0.0.11 --token "$(token d1)"; }
expect_joined() {
  expect "$2" wait "${PIDS[join-$1]}"
  cat "$SCRATCH/join-$1"
  expect "$1 is a reachable member" wait_until 10 sees_reachable d1 "$1"
}

vips_alone >"$SCRATCH/vip.toml"
form-cluster --hosts d1,d2 "$SCRATCH/vip.toml" || give_up "no cluster"
expect "a clean join logs no warning" not grep WARN "$LVS_LAB_LOG"/d[12].agent.log
# No other host has a route to this address.
on r6 ip address add 10.9.0.26/32 dev eth0
on r6 sed -i '/^address/s/10.0.0.26/10.9.0.26/' /etc/lvs-agent/agent.toml
start-agent r{1..6}
for host in r{1..6}; do wait_until 10 answers $host || give_up "the agent of $host does not answer"; done

cut r1 && begin_join r1 && sleep 1
kill_worker r1 && heal
expect_joined r1 "the worker restarts before the node is admitted"

block r2 && begin_join r2 && sleep 2
kill_worker r2 && unblock r2
expect_joined r2 "the worker restarts after the node is admitted"

joins() { on "$1" lvs-agent join "${SEED:-10.0.0.12}" --token "$TOKEN"; }
# fails NAME HOST WORDS
fails() {
  local begun ended
  now_ms begun
  refused "a join with the fault $1" "$3" joins "$2"
  now_ms ended
  expect_le "$1.ms" $((ended - begun)) 15000
}
repeats() {
  expect "the same command then joins $1" show_output joins "$1"
  expect "the leader sees $1 at once" sees_reachable "$(status d1 .cluster.leader)" "$1"
  expect "and $1 sees d2" sees_reachable "$1" d2
}
TOKEN=$(token d1 --uses 4)

block r3 'tcp sport 7400'
fails seed r3 '10.0.0.12:7400: cannot connect'
unblock r3 && block r3 'ip saddr { 10.0.0.11, 10.0.0.12 } tcp sport 7400'
SEED=10.0.0.21 fails directors r3 '10.0.0.11:7400: cannot connect'
unblock r3 && block r3
fails tcp r3 'cannot connect to it at 10.0.0.23:7400 .*TCP port 7400'
fails tcp_again r3 'cannot connect to it at 10.0.0.23:7400'
show_output on r3 lvs-agent status
expect "its status names the address" problem r3 'still joining.*10.0.0.23:7400'
expect "and does not blame the cluster" not grep -E 'recover|quorum|director role' "$SCRATCH/last-output"
expect_eq "its cluster" "$(status r3 .cluster.id)" "$(status d1 .cluster.id)"
unblock r3 && repeats r3
expect "also without a token" on r3 lvs-agent join 10.0.0.12

block r4 'udp dport 7400'
fails gossip r4 '10.0.0.24:7400 .*UDP port 7400'
unblock r4 && repeats r4

block r5 'udp dport 7401'
fails lease r5 '10.0.0.25:7401.*UDP port 7401'
unblock r5 && repeats r5

fails address r6 '10.9.0.26:7400 .*correct .address.'
stop-agent r6 && on r6 sed -i s/10.9.0.26/10.0.0.26/ /etc/lvs-agent/agent.toml && start-agent r6
wait_until 10 answers r6 || give_up "the agent of r6 does not answer"
repeats r6
