#!/bin/bash
# An anycast director that alone cannot reach the servers withdraws. A failed server disturbs no
# other connection. With connection sync, those of a drained server survive changes of director.
# lab: --cluster none --real-servers 5 --packages bird:bird2 -- seven agents and five routing daemons under load
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/bgp.sh"

# table DIRECTOR: its destinations and their weights, in the kernel's order.
table() { on "$1" ipvsadm -Ln --nosort | awk '$1 == "->" && $2 ~ /^10/ { print $2, $4 }' | xargs; }
same_tables() { [ -n "$(table d1)" ] && [ "$(for host in $DIRECTORS; do table "$host"; done | sort -u | wc -l)" = 1 ]; }
all() { local host && for host in $DIRECTORS; do "${@:1:$#-1}" "$host" "${!#}" || return; done; }

bgp_network
# shellcheck disable=SC2086
bgp_cluster $DIRECTORS
apply < <(bgp_group anycast "$VIP" && bgp_service http 'port = 80')
expect_routes "all announce" 20 "$DIRECTORS"
all_fit

echo "== A director alone cannot reach the servers"
# The second probe of a new server moves into its slot, up to 1.5 intervals after the first.
sleep 1.5
blind d2 r1 r2 r3
POLL=0.02 expect_routes "the blind director gets no traffic" 5 "d1 r4 r5"
expect_le blind_ms "$WAITED" 2000
expect "its route is withdrawn" wait_until 1 has_no_route d2
restore_path d2
expect_routes "it returns once it is repaired" 15 "$DIRECTORS"

echo "== A server fails"
start connections far_probe tcp "$VIP:80" --connections 1000 --every 1000 --timeout 3000
sleep 1
own=$(on r1 ss -Htn state established src "$VIP:80" | wc -l)
crash-web r1
expect "all directors drop it" wait_until 5 all not sends_to r1
expect "their tables are the same" wait_until 1 same_tables
sleep 1.5
end connections && collect connections
figure connections_of_the_server "$own"
expect_le other_connections_disturbed $((1000 - own - $(value alive "$LINE"))) 0
start-web r1
expect "all directors add it again" wait_until 10 all sends_to r1
expect "their tables are the same again" wait_until 1 same_tables

echo "== With connection sync, a drained server's connections survive changes of director"
apply < <(bgp_group anycast "$VIP" && bgp_service http 'port = 80')
on r5 lvs-agent withdraw && stop-agent r5
load 200
expect "r3 is drained" show_output on d1 lvs-agent drain r3
sleep 4
start-agent r5
expect_routes "r5 is back" 20 "$DIRECTORS"
expect "maintenance begins" show_output on d1 lvs-agent maintenance on d2
unharmed "connection sync"
