#!/bin/bash
# A router that caches ARP for hours and missed a failover reaches the new holder within seconds of
# reconnecting. A router with a wrong static entry is named in status.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/router.sh"

expect "the cluster serves at first" wait_until 20 serves
router_setup
ip netns exec gw sysctl -qw net.ipv4.neigh.eth0.base_reachable_time_ms=14400000
reaches() { ip netns exec far curl -sf -m 0.3 -o /dev/null "http://$VIP/"; }
expect "a client behind the router reaches the VIP" wait_until 5 reaches
former=$(holder) other=$(other "$(holder)")
expect "the router sends to the holder" router_knows

# Disconnect the router during the failover and its three seconds of announcements. The next
# periodic announcement is 45 s later.
ip link set gw-0 nomaster
power-off "$former"
expect "$other takes the VIP" wait_until 3 holds "$other"
sleep 5
expect "the router has missed it" not router_knows
mark
ip link set gw-0 master br0
wait_until 40 reaches
expect_le reached_after_ms "$WAITED" 6000
expect "the router sends to the new holder" router_knows

# Move the VIP back, with a permanent ARP entry on the router.
power-on "$former"
expect "the cluster serves again" wait_until 20 serves
routes_to_router
could() { [ "$(status "$other" '.vips[0].could_hold | join(" ")')" = "$former" ]; }
expect "$former could take the VIP" wait_until 20 could
ip -n gw neigh replace "$VIP" lladdr 02:00:0a:00:00:42 nud permanent dev eth0
mark
stop-agent "$other"
expect "$former takes the VIP" wait_until 3 holds "$former"
names_gateway() { problem "$1" "gateway 10.0.0.1 replies to $former, but not to its VIP $VIP .VIP group web"; }
wait_until 20 names_gateway r1
expect_le named_after_ms "$WAITED" 6000
expect "the holder's log names the gateway" wait_until 1 logged "a gateway still has a stale entry for the VIP.*10.0.0.1" "$former"
expect "the holder has announced the VIP again" logged "re-announcing VIPs that neighbours resolve to another machine" "$former"

# Make the wrong entry dynamic. The next periodic announcement is 40 s later.
ip -n gw neigh replace "$VIP" lladdr 02:00:0a:00:00:42 nud reachable dev eth0
wait_until 20 reaches
expect_le corrected_after_ms "$WAITED" 6000
expect "it is named no more" wait_until 6 not names_gateway r1
