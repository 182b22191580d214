#!/bin/bash
# The output of `bgp-config` works with FRR: even shares, both address families, maintenance, a dead
# agent and a power loss. The other directors run BIRD, since FRR's BFD is slow in virtual time.
# lab: --cluster none --real-servers 5 --routing-daemons --packages bird:bird2,vtysh:frr -- seven agents and seven routing processes under load
. "$(dirname "$0")/../../lib.sh"
DAEMON=frr8 DAEMON_HOST=r4
. "$(dirname "$0")/../../lib/bgp.sh"

bgp_network ipv6
# shellcheck disable=SC2086
bgp_cluster $DIRECTORS
apply < <(
  bgp_group anycast "$VIP" "$V6"
  bgp_service v4 "addresses = [\"$VIP\"]" 'port = [7, 80]'
  PREFIX=2001:db8::2 bgp_service v6 "addresses = [\"$V6\"]" 'port = 80'
)
expect_routes "all announce IPv4" 30 "$DIRECTORS"
expect_routes "all announce IPv6" 10 "$DIRECTORS" "$V6"
expect_even_shares

load 200
expect "maintenance begins" show_output on d1 lvs-agent maintenance on r4
expect "r4 has no route once the command returns" has_no_route r4
expect "maintenance ends" show_output on d1 lvs-agent maintenance off r4 --wait
expect_routes "r4 is back" 2 "$DIRECTORS"
# shellcheck disable=SC2046
kill -9 $(agent-pids r4 | cut -d ' ' -f 2)
expect_routes "a dead agent's director gets no traffic" 4 "d1 d2 r5"
expect_routes "nor over IPv6" 1 "d1 d2 r5" "$V6"
expect "it remains a last resort" not has_no_route r4
start-agent r4
expect_routes "r4 announces again" 20 "$DIRECTORS"
unharmed "planned changes and a dead agent"

expect_power_off r4
