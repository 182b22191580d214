#!/bin/bash
# The router filters the route of a routed group's next holder. The switchover fails, and the former
# holder goes on serving the clients.
# lab: --cluster none --packages bird:bird2 -- waits for the route probes to time out
. "$(dirname "$0")/../../lib.sh"
DIRECTORS="d1 d2"
. "$(dirname "$0")/../../lib/bgp.sh"

bgp_network
bgp_cluster d1 d2
apply < <(bgp_group routed "$VIP" && bgp_service http 'port = 80')
wait_until 20 eval '[ "$(status r1 ".vips[0] | (.holders | length), (.could_hold | length)" | xargs)" = "1 1" ]'
all_fit
first=$(status r1 '.vips[0].holder') && second=$(other "$first")
expect_routes "the holder announces" 10 "$first"

router_imports none "$second"
load 20
refused "the switchover" "do not reach $second" on d1 lvs-agent switchover web
expect "the route is a condition" wait_until 3 has_condition "bgp_route_unused $second"
expect "health reports it" not show_output ask d1 health
expect_eq "the director that gets the traffic" "$(status r1 '.vips[0].holders[]')" "$first"
router_imports all "$second"
expect "the former holder withdraws once the filter is gone" wait_until 3 has_no_route "$first"
expect "the condition ends" wait_until 2 no_bgp_condition
unharmed "a filtered route"
