#!/bin/bash
# `health` shows a route that the router filters, and a routing daemon that is stuck, misconfigured
# or half dead. `maintenance` fails rather than lose the traffic.
# lab: --cluster none --routing-daemons --packages bird:bird2,vtysh:frr -- four faults, each with its timeout
. "$(dirname "$0")/../../lib.sh"
DIRECTORS="d1 d2" DAEMON=frr8 DAEMON_HOST=d2
. "$(dirname "$0")/../../lib/bgp.sh"

holders() { status r1 '.vips[0].holders[]' | xargs; }

bgp_network
bgp_cluster d1 d2
apply < <(bgp_group anycast "$VIP" && bgp_service http 'port = 80')
expect_routes "both announce" 30 "d1 d2"
expect "both receive their probes" wait_until 5 evidence_is "received received"

echo "== The router filters d2's route, and no client sends"
router_imports none d2
expect "it is a condition" wait_until 10 has_condition "bgp_route_unused d2"
expect_eq "directors that announce" "$(holders)" d1
refused "maintenance of the other" 'only director that announces' on d1 lvs-agent maintenance on d1
load 20
expect "forced maintenance begins" show_output on d1 lvs-agent maintenance on d1 --force
expect "it warns of the last-resort route" grep -q 'keeps a last-resort route' "$SCRATCH/last-output"
router_imports all d2
expect "d1 withdraws once d2 receives" wait_until 3 has_no_route d1
unharmed "a filtered route"
on d1 lvs-agent maintenance off d1 --wait

echo "== d1's daemon exports nothing, and then hangs"
sed -i 's/export filter [a-z_]*/export none/' "$SCRATCH/d1.conf" && birdc -s "$SCRATCH/d1.ctl" configure >/dev/null
expect "the missing route is a condition" wait_until 6 has_condition "bgp_route_missing d1"
expect "d1 does not count" wait_until 2 eval '[ "$(holders)" = d2 ]'
signal_daemon STOP d1
expect "the stuck daemon is a condition" wait_until 6 has_condition "bgp_daemon_down d1"
signal_daemon KILL d1 && sleep 0.2 && start_daemon d1
expect_routes "both announce again" 20 "d1 d2"
expect "all is well" wait_until 8 no_bgp_condition

echo "== d2's zebra crashes"
kill -9 "$(cat /run/frr/d2/zebra.pid)"
expect "it is a condition" wait_until 3 has_condition "bgp_daemon_down d2"
load 20
refused "maintenance" 'must keep running' on d1 lvs-agent maintenance on d2
expect "the route that stays is a condition" has_condition "bgp_route_stale d2"
unharmed "a route that stays"
