#!/bin/bash
# Four directors with BIRD share an anycast VIP evenly. Adding one, maintenance, `withdraw` and
# restarts fail no request and reset no connection. A power loss costs only that director's share.
# lab: --cluster none --real-servers 5 --packages bird:bird2 -- seven agents and five routing daemons under load
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/bgp.sh"

bgp_network
setting d1 '[http]' 'listen = "127.0.0.1:7480"'
bgp_cluster d1 d2 r4
{ bgp_group anycast "$VIP" && bgp_service http 'port = 80' 'forward = "nat"'; } >"$SCRATCH/nat.toml"
refused "plain NAT" 'plain NAT does not work' on d1 lvs-agent plan "$SCRATCH/nat.toml"
apply < <(bgp_group anycast "$VIP" && bgp_service http 'port = [7, 80]')
expect_routes "three directors announce" 20 "d1 d2 r4"

echo "== A director is added"
load 1000
start_daemon r5 && join_node r5 || give_up "r5 does not join"
POLL=0.02 wait_until 20 not has_no_route r5
expect "r5 has all servers when it first announces" sends_to_all r5
expect_routes "r5 announces too" 5 "$DIRECTORS"
unharmed "added"

echo "== Steady traffic"
expect_even_shares
load 1000
show_output on r1 lvs-agent status
expect "status shows each director's share" grep -qE 'r5 announces it and gets [0-9]+% of' "$SCRATCH/last-output"
expect_eq "status" "$(status r1 '.vips[0] | [.mode, .holders[], .bgp[].route] | join(" ")')" "anycast $DIRECTORS announced announced announced announced"
expect "health is OK" show_output on d2 lvs-agent health
expect "health names the directors" grep -q "announced by $DIRECTORS" "$SCRATCH/last-output"
expect "verify finds nothing" show_output on d1 lvs-agent verify
expect_eq "routes in the output of verify" "$(grep -c 'announces it' "$SCRATCH/last-output")" 4
on d1 curl -s http://127.0.0.1:7480/metrics >"$SCRATCH/metrics"
expect_eq "announcing directors in the metrics" "$(grep -c '^lvs_vip_bgp_route{.*route="announced"} 1' "$SCRATCH/metrics")" 4
expect_eq "d1's share in the metrics" "$(grep -cE '^lvs_vip_connections_open.*"d1". [1-9]' "$SCRATCH/metrics")" 1
refused "a switchover" 'is anycast' on d1 lvs-agent switchover web

echo "== All directors reload"
mark
for host in $DIRECTORS; do
  setting "$host" '[[track]]' 'name = "link"' 'type = "interface"' 'interface = "eth0"'
  start "reload-$host" on "$host" lvs-agent reload
done
for host in $DIRECTORS; do expect "$host reloads" collect "reload-$host"; done
sleep 1
# shellcheck disable=SC2086
expect "no route has changed" not logged 'BGP route changed' $DIRECTORS

echo "== Directors are withdrawn"
expect "maintenance begins" show_output on d1 lvs-agent maintenance on d2
expect "d2 has no route once the command returns" has_no_route d2
expect "no packet reaches d2 any more" not on d2 timeout 0.5 tcpdump -qni eth0 -Q in -c 1 "dst host $VIP"
expect "maintenance ends" show_output on d1 lvs-agent maintenance off d2 --wait
expect_routes "d2 is back" 2 "$DIRECTORS"
expect "r4 withdraws" show_output on r4 lvs-agent withdraw
expect "r4 has no route" has_no_route r4
expect_eq "interfaces left on r4" "$(on r4 ip -o link | grep -c lvs-)" 0
stop-agent r4 && start-agent r4
stop-agent r5
expect "a stopped agent leaves no route" has_no_route r5
start-agent r5
expect_routes "both are back" 20 "$DIRECTORS"
unharmed "withdrawn"

echo "== A director loses power"
expect_power_off r4
