#!/bin/bash
# A director loses power every twelve seconds, forty times. The half-open connections that it leaves
# on other nodes lock out neither it nor others.
# lab: --rarely --timeout 900 -- it boots a node forty times
. "$(dirname "$0")/../../lib.sh"

expect "the cluster serves at first" wait_until 20 serves
for ((n = 1; n <= 40; n++)); do
  power-off d2
  sleep 1
  power-on d2
  sleep 11
done
expect_eq "refused connections" "$(grep -hF 'too many are open' "$LVS_LAB_LOG"/*.agent.log)" ''
expect "d2 can change the configuration through the leader" wait_until 60 on d2 lvs-agent drain r1
