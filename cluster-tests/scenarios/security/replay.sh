#!/bin/bash
# Replaying captured gossip, lease and Raft traffic, later or from another address, changes nothing.
# lab: --timeout 900 -- it replays a capture seven times, starting a minute after it was made
. "$(dirname "$0")/../../lib.sh"

first=$(holder)
second=$(other "$first")
heavier() { sed "s/^weight = .*/weight = $1/" "$LVS_LAB_CLUSTER" >"$SCRATCH/heavier.toml" && on d1 lvs-agent apply "$SCRATCH/heavier.toml" >"$SCRATCH/applied"; }

# Capture configuration changes, a node's startup and lease renewals.
start capture capture "$SCRATCH/all.pcap" --for 15
sleep 1
heavier 5
stop-agent r3 && start-agent r3
sleep 4
heavier 1
collect capture
expect_eq "frames lost" "$(value lost "$LINE")" 0

again() { # NAME ARG…: replays the capture and compares the cluster before and after
  local before
  before=$(snapshot)
  on c replay "$SCRATCH/all.pcap" "${@:2}" | tee "$SCRATCH/replayed"
  sleep 3
  expect_eq "the cluster after $1" "$(snapshot)" "$before"
}

sleep 60
traffic 300
sleep 1
again "a replay in the senders' names"
expect_ge replayed_datagrams "$(value datagrams "$(cat "$SCRATCH/replayed")")" 100
expect_ge replayed_connections "$(value connections "$(cat "$SCRATCH/replayed")")" 1
again "a replay in the client's name" --from 10.0.0.10
again "a replay in nobody's name" --from 10.0.0.99 --only gossip

# Restarted agents have no replay history, but must still reject traffic from before their start.
for node in r1 r2; do
  stop-agent $node && start-agent $node
  wait_until 10 sees_reachable d1 $node
  on c replay "$SCRATCH/all.pcap"
done
all_reachable() { [ -z "$(unreachable_nodes d1)" ]; }
expect "all nodes are reachable" wait_until 10 all_reachable
expect_eq "the members" "$(members d1)" "d1 d2 r1 r2 r3"
undisturbed

# Replay the lease traffic of a director that has since lost the VIP.
start watch watch-holders --every 5 --for 20
stop-agent "$first"
expect "$second holds the VIP" wait_until 5 holds "$second"
sleep 1
start-agent "$first"
wait_until 10 sees_reachable "$second" "$first"
on c replay "$SCRATCH/all.pcap" --only lease
sleep 2
on c replay "$SCRATCH/all.pcap" --only lease
expect "$second still holds the VIP" holds "$second"
collect watch
expect_eq "most MACs that answer ARP" "$(value arp_macs_max "$LINE")" 1
# A handover is two changes: both directors have the VIP, then only the new one.
expect_le changes "$(value changes "$LINE")" 2
expect_eq "the holder at the end" "$(value last "$LINE")" "$second"
