#!/bin/bash
# With `sloppy_tcp`, which any anycast group turns on, a planned move of a round-robin service keeps
# the connections that opened after the first copy.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"

expect "the cluster serves at first" wait_until 20 serves
applied sloppy < <(sed 's/"wlc"/"rr"/' "$LVS_LAB_CLUSTER" && printf '[ipvs.sysctl]\nsloppy_tcp = 1\n')
# A slow network keeps some handshakes open during the move.
for host in d1 d2 r1 r2 r3; do on $host tc qdisc add dev eth0 root netem delay 5ms || give_up "no netem"; done
for move in 1 2 3; do
  start requests on c probe http "http://$VIP/" --every 2 --for 30 --timeout 1000 --first-port $((move * 5000))
  sleep 0.2
  expect "move $move" show_output on d1 lvs-agent switchover web --wait
  sleep 0.6
  expect "the client ran until here" end requests
  collect requests
  expect_eq "failed requests in move $move" "$(value failed "$LINE")" 0
  figure "pause_ms.$move" "$(value outage_ms "$LINE")"
  sleep 3
done
