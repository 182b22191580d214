#!/bin/bash
# An anycast director withdraws for a fault of its own: a firewall, a track or a dead agent. A fault
# that all share withdraws none, and no request fails without a quorum.
# lab: --cluster none --real-servers 5 --packages bird:bird2,nft:nftables --timeout 600 -- seven faults on seven agents, with recovery from each
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/bgp.sh"

firewall() { on "$1" nft "add table inet fw; add chain inet fw input { type filter hook input priority 0; }; add rule inet fw input $2"; }
no_firewall() { on "$1" nft delete table inet fw; }
kill_agent() { local host && for host in "$@"; do agent-pids "$host"; done | cut -d ' ' -f 2 | xargs kill -9; }

bgp_network
mkdir /run/track
for host in $DIRECTORS; do
  setting "$host" '[[track]]' 'name = "drain"' 'type = "file"' "path = \"/run/track/$host\"" 'expects = "absent"' 'interval = "200ms"'
done
# shellcheck disable=SC2086
bgp_cluster $DIRECTORS
apply < <(bgp_group anycast "$VIP" && bgp_service http 'port = 80')
expect_routes "all announce" 20 "$DIRECTORS"
all_fit

echo "== A director drops the VIP's packets"
firewall r4 "ip daddr $VIP drop"
expect_routes "it gets no traffic" 10 "d1 d2 r5"
expect_le firewall_ms "$WAITED" 5000
expect "verify reports it" not show_output ask d1 verify
expect "verify names the fault" grep -q 'service http fails' "$SCRATCH/last-output"
no_firewall r4
expect_routes "it returns once it is repaired" 15 "$DIRECTORS"

echo "== Tracks, routing daemons and dead agents"
load 200
touch /run/track/d1
expect_routes "a failed track withdraws" 2 "d2 r4 r5"
touch /run/track/{d2,r4,r5}
expect_routes "a track that fails everywhere does not" 3 "$DIRECTORS"
rm /run/track/*
all_fit
expect_routes "all announce once it passes" 2 "$DIRECTORS"
stop_bird r5
expect "a routing daemon that is down is a condition" wait_until 3 has_condition "bgp_daemon_down r5"
expect "health reports it" not show_output ask d1 health
birdc -s "$SCRATCH/gw.ctl" disable r5 >/dev/null && start_daemon r5
expect "so is a session that is down" wait_until 3 has_condition "bgp_session_down r5"
birdc -s "$SCRATCH/gw.ctl" enable r5 >/dev/null
expect_routes "it returns with its session" 20 "$DIRECTORS"
kill_agent d2
expect_routes "a director whose agent is dead gets no traffic" 5 "d1 r4 r5"
figure dead_agent_ms "$WAITED"
start-agent d2
expect_routes "it returns with its agent" 20 "$DIRECTORS"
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
