#!/bin/bash
# The output of `bgp-config` works with FRR: even shares, both address families, maintenance, a dead
# agent and a power loss.
# lab: --cluster none --real-servers 5 --packages bird:bird2,vtysh:frr -- seven agents and thirteen routing processes under load
. "$(dirname "$0")/lib.sh"
DAEMON=frr
. "$(dirname "$0")/lib/bgp.sh"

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

load 1000
expect "maintenance begins" show_output on d1 lvs-agent maintenance on d2
expect "d2 has no route once the command returns" has_no_route d2
expect "maintenance ends" show_output on d1 lvs-agent maintenance off d2 --wait
expect_routes "d2 is back" 2 "$DIRECTORS"
# shellcheck disable=SC2046
kill -9 $(agent-pids r5 | cut -d ' ' -f 2)
expect_routes "a dead agent's director gets no traffic" 4 "d1 d2 r4"
expect_routes "nor over IPv6" 1 "d1 d2 r4" "$V6"
expect "it remains a last resort" not has_no_route r5
start-agent r5
expect_routes "r5 is back" 20 "$DIRECTORS"
unharmed "planned changes and a dead agent"

expect_power_off r4
