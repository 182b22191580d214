#!/bin/bash
# `maintenance off` puts a node and its own server back into service while the voter is dead. That
# outlasts a restart and the voter's return. With VRRP and with a lease.
# lab: --cluster none --real-servers 1
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/pair.sh"

answers_clients() { [ "$(value failed "$(on c probe http "http://$VIP/" --every 100 --for 1)")" = 0 ]; }
# A real server answers for as long as clients remember its MAC address, so that alone is no proof.
d1_serves() { [ "$(status d1 '.vips[0].holder')" = d1 ] && answers_clients; }
in_maintenance() { status "$1" '[.nodes[] | select(.maintenance_since_unix_s) | .name] | length'; }

form_serving_pair
for mode in vrrp lease; do
  [ $mode = vrrp ] || use_lease
  pair_is_whole
  expect "$mode: maintenance begins" show_output on d1 lvs-agent maintenance on --wait
  expect "$mode: d2 has the VIP" wait_until 10 holds d2
  power-off d2
  expect "$mode: maintenance ends" show_output on d1 lvs-agent maintenance off --wait --strict
  expect "$mode: d1 serves" wait_until 20 d1_serves
  stop-agent d1 && start-agent d1
  expect "$mode: d1 serves after a restart" wait_until 30 d1_serves
  power-on d2 && own_web d2
  pair_is_whole
  expect_eq "$mode: nodes in maintenance" "$(in_maintenance d1) $(in_maintenance d2)" "0 0"
  expect "$mode: the pair serves" answers_clients
done
