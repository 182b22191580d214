#!/bin/bash
# Two directors that are their own real servers, as in docs/common-setups.md, lose no request in
# planned moves, also for a distant client. With VRRP and with a lease.
# lab: --cluster none --real-servers 1 --both-kernels -- four moves with each of two modes
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/pair.sh"

run() { show_output on "$1" lvs-agent "${@:2}"; }
form_serving_pair
lists_both() { [ "$(status "$1" '[.services[].servers[].state == "in"] | all')" = true ]; }
ready() { pair_is_whole && wait_until 30 both lists_both || give_up "a server is not in rotation"; }

delay c 50
EVERY=10
for mode in vrrp lease; do
  [ $mode = vrrp ] || use_lease
  ready && start open on c probe tcp "$VIP:80" --connections 10 --every 200 --for 120
  lossless "$mode: switchover" run d1 switchover web --wait
  ready && lossless "$mode: restart" restart_agent "$(holder)"
  end open && collect open
  expect_eq "$mode: surviving connections" "$(value alive "$LINE")" 10
  ready && node=$(holder)
  lossless "$mode: maintenance" run "$node" maintenance on --wait
  lossless "$mode: end of maintenance" run "$node" maintenance off
done

heal && ready && node=$(holder)
start probe on c probe http "http://$VIP/" --every 20 --for 8
sleep 1 && power-off "$node" && collect probe
expect_eq "failed requests once the lost server is out" "$(value failed "$(on c probe http "http://$VIP/" --every 20 --for 1)")" 0
