#!/bin/bash
# An anycast director withdraws for a fault of its own: unreachable servers, a firewall, a track or
# a dead agent. A fault that all share withdraws none, and no request fails without a quorum.
# lab: --cluster none --real-servers 5 --packages bird:bird2,nftables --timeout 600 -- nine faults on seven agents, with recovery from each
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/lib/bgp.sh"

firewall() { on "$1" nft "add table inet fw; add chain inet fw input { type filter hook input priority 0; }; add rule inet fw input $2"; }
no_firewall() { on "$1" nft delete table inet fw; }
kill_agent() { local host && for host in "$@"; do agent-pids "$host"; done | cut -d ' ' -f 2 | xargs kill -9; }
# True if every director has the same destinations in the same order.
same_tables() { [ "$(for host in $DIRECTORS; do on "$host" ipvsadm -Sn --nosort | md5sum; done | sort -u | wc -l)" = 1 ]; }
all() { local host && for host in $DIRECTORS; do "${@:1:$#-1}" "$host" "${!#}" || return; done; }

bgp_network
mkdir /run/track
for host in $DIRECTORS; do
  setting "$host" '[[track]]' 'name = "drain"' 'type = "file"' "path = \"/run/track/$host\"" 'expects = "absent"' 'interval = "200ms"'
done
# shellcheck disable=SC2086
bgp_cluster $DIRECTORS
apply < <(bgp_group anycast "$VIP" && bgp_service http 'port = 80')
expect_routes "all announce" 20 "$DIRECTORS"
sleep 2

echo "== Directors that alone cannot reach the servers, or drop the VIP's packets"
blind d2 r1 r2 r3
POLL=0.02 expect_routes "the blind director gets no traffic" 5 "d1 r4 r5"
expect_le blind_ms "$WAITED" 2000
expect "its route is withdrawn" wait_until 1 has_no_route d2
firewall r4 "ip daddr $VIP drop"
expect_routes "nor does the one with a firewall" 10 "d1 r5"
expect_le firewall_ms "$WAITED" 5000
expect "verify reports it" not show_output on d1 lvs-agent verify
expect "verify names the fault" grep -q 'service http fails' "$SCRATCH/last-output"
restore_path d2 && no_firewall r4
expect_routes "both return once they are repaired" 15 "$DIRECTORS"

echo "== Tracks, routing daemons and dead agents"
load 200
touch /run/track/d1
expect_routes "a failed track withdraws" 2 "d2 r4 r5"
touch /run/track/{d2,r4,r5}
expect_routes "a track that fails everywhere does not" 3 "$DIRECTORS"
rm /run/track/*
wait_until 10 eval '[ -z "$(less_fit r1)" ]'
expect_routes "all announce once it passes" 2 "$DIRECTORS"
stop_bird r5
expect "a routing daemon that is down is a condition" wait_until 3 has_condition "bgp_daemon_down r5"
expect "health reports it" not show_output on d1 lvs-agent health
birdc -s "$SCRATCH/gw.ctl" disable r5 >/dev/null && start_daemon r5
expect "so is a session that is down" wait_until 3 has_condition "bgp_session_down r5"
birdc -s "$SCRATCH/gw.ctl" enable r5 >/dev/null
kill_agent d2
expect_routes "a director whose agent is dead gets no traffic" 5 "d1 r4"
figure dead_agent_ms "$WAITED"
start-agent d2
expect_routes "both return" 20 "$DIRECTORS"
unharmed "tracks and a dead agent"

echo "== No quorum, and then no agents"
load 200
for host in $DIRECTORS; do firewall "$host" 'th dport { 7400, 7401 } drop'; done
expect "the quorum is lost" wait_until 10 eval '[ "$(status d1 .cluster.quorum)" = false ]'
sleep 5
expect_routes "all announce without a quorum" 0 "$DIRECTORS"
for host in $DIRECTORS; do no_firewall "$host"; done
# shellcheck disable=SC2086
kill_agent $DIRECTORS
sleep 3
expect_routes "all are a last resort without agents" 0 "$DIRECTORS"
# shellcheck disable=SC2086
start-agent $DIRECTORS
expect "they announce again" wait_until 20 eval '[ "$(status r1 "[.vips[0].bgp[].route] | unique[]")" = announced ]'
unharmed "shared faults"

echo "== A server fails"
start connections far_probe tcp "$VIP:80" --connections 1000 --every 1000 --timeout 3000
sleep 1
own=$(on r3 ss -Htn state established src "$VIP:80" | wc -l)
crash-web r3
expect "all directors drop it" wait_until 5 all not sends_to r3
expect "their tables are the same" wait_until 1 same_tables
sleep 1.5
end connections && collect connections
figure connections_of_the_server "$own"
expect_le other_connections_disturbed $((1000 - own - $(value alive "$LINE"))) 0
start-web r3
expect "all directors add it again" wait_until 10 all sends_to r3
expect "their tables are the same again" wait_until 1 same_tables

echo "== With connection sync, a drained server's connections survive changes of director"
apply < <(bgp_group anycast "$VIP" && bgp_service http 'port = 80' && echo '[ipvs.sync]')
on r5 lvs-agent withdraw && stop-agent r5
load 200
expect "r3 is drained" show_output on d1 lvs-agent drain r3
sleep 4
start-agent r5
expect_routes "r5 is back" 20 "$DIRECTORS"
expect "maintenance begins" show_output on d1 lvs-agent maintenance on d2
unharmed "connection sync"
expect "no agent panicked" no_panic
