#!/bin/bash
# Every open port receives 10,000 random and 10,000 mutated datagrams or frames (100,000 with
# --long). No request fails, no lease is lost, and memory stays flat.
# lab: --cluster none --timeout 1500 -- with --long, kernel and agent process 800,000 datagrams and frames
. "$(dirname "$0")/../../lib.sh"

COUNT=$(short_or_long 10000 100000) most_ms=$(short_or_long 10000 80000)
for director in d1 d2; do setting $director '[api]' "listen = \"$(address $director):7443\""; done
form-cluster || give_up "no cluster"
victim=$(holder)
# shellcheck disable=SC2046 # a file for each process
rss_kb() { on "$1" cat $(agent-pids "$1" | sed 's|.* \(.*\)|/proc/\1/status|') | awk '/^VmRSS/ { sum += $2 } END { print sum }'; }
drops() { on "$1" awk '$2 ~ /:1CE[89]$/ { sum += $NF } END { print sum + 0 }' /proc/net/udp; }

# Capture the input for mutation: gossip, lease traffic, and the connections of a starting node.
start capture capture "$SCRATCH/real.pcap" --for 12
sleep 1
stop-agent r3 && start-agent r3
for _ in 1 2 3; do on c curl -sk -m 2 "https://$(address "$victim"):7443/v1/status" >"$SCRATCH/stranger"; done
collect capture
sleep 5
everybody=$(pids d1 d2 r1 r2 r3)
before=$(rss_kb "$victim")
figure rss_before_kb "$before"
start watch watch-holders --every 20 --arp-every 500 --for 300
start probe on c probe http "http://$VIP/" --every 40 --for 300 --log "$LVS_LAB_LOG/probe.log"
now_ms begun
for at in gossip lease raft api; do
  for kind in random mutated; do
    on c flood "$victim" --at $at --kind $kind --count "$COUNT" --seed 7 --capture "$SCRATCH/real.pcap" >"$SCRATCH/flood" 2>&1 || give_up "flood of $at: $(cat "$SCRATCH/flood")"
    now_ms now
    echo "flood $at $kind, until $((now - begun)) ms: $(cat "$SCRATCH/flood")"
    figure "rss_kb.$at.$kind" "$(rss_kb "$victim")"
  done
done
expect_le flood_ms $((now - begun)) "$most_ms"
figure datagrams_lost_before_the_parsers "$(drops "$victim")"
sleep 5
after=$(rss_kb "$victim")
expect_le rss_after_kb "$after" $((before * 110 / 100))
expect_eq "guards and workers" "$(pids d1 d2 r1 r2 r3)" "$everybody"
expect_eq "unreachable nodes" "$(unreachable_nodes d1)" ""
expect "the cluster takes changes" on d1 lvs-agent apply "$LVS_LAB_CLUSTER"
undisturbed
