# The scenario for one routing daemon, $DAEMON, on d2. d1 runs the installed BIRD.
# shellcheck shell=bash
DIRECTORS="d1 d2" DAEMON_HOST=d2
. "$(dirname "${BASH_SOURCE[0]}")/bgp.sh"

# expect_both TEXT SECONDS DIRECTORS: the next hops in both families.
expect_both() { expect_routes "$1 (IPv4)" "$2" "$3" && expect_routes "$1 (IPv6)" "$2" "$3" "$V6"; }
updates() { birdc -s "$SCRATCH/gw.ctl" show protocols all '"d2*"' | grep -E 'Import (updates|withdraws)'; }
# first_change TEXT: the time in ms at which a change of d2's links or addresses first had that text.
first_change() { date +%s%3N -d "$(grep -m 1 -F "$1" "$SCRATCH/changes" | tr '[]' '  ' | awk '{ print $1 }')"; }

bgp_network ipv6
bgp_cluster d1 d2
start changes ip -n d2 -oneline -tshort monitor link address
apply < <(
  bgp_group anycast "$VIP" "$V6"
  bgp_service v4 "addresses = [\"$VIP\"]" 'port = 80'
  PREFIX=2001:db8::2 bgp_service v6 "addresses = [\"$V6\"]" 'port = 80'
)
expect_both "both announce" 30 "d1 d2"
end changes
expect_ge new_link_pause_ms $(($(first_change "inet $VIP") - $(first_change lvs-primary))) 50
expect "both receive packets" wait_until 5 evidence_is "received received"
expect "the new group raised no alarm" not grep -q 'critical condition.*vip_unheld' "$LVS_LAB_LOG"/*.log
# A user's socket with the daemon's name, in a directory that the agent cannot enter.
install -d -m 700 -o nobody /run/a-user
on d1 setpriv --reuid nobody --regid nogroup --clear-groups perl -MIO::Socket::UNIX \
  -e '$s = IO::Socket::UNIX->new(Local => "/run/a-user/bgpd.vty", Listen => 1) or die; sleep 10' &
expect "a user listens on bgpd.vty" wait_until 3 test -S /run/a-user/bgpd.vty
before=$(updates)
sleep 3
expect "renewing the addresses sends no update" [ "$(updates)" = "${before:?}" ]
expect "the daemon reports sessions, BFD and routes" wait_until 3 no_bgp_condition

echo "== It serves alone, and leaves"
load 20 "[$V6]"
expect "d1 goes into maintenance" show_output on d1 lvs-agent maintenance on d1
expect_eq "failed IPv4 requests" "$(value failed "$(far probe http "http://$VIP/" --every 20 --for 0.2)")" 0
on d1 lvs-agent maintenance off d1 --wait
expect "d2 goes into maintenance" show_output on d1 lvs-agent maintenance on d2
expect "it has no route once the command returns" has_no_route d2
unharmed "maintenance"
on d1 lvs-agent maintenance off d2 --wait
expect_both "it is back" 2 "d1 d2"

echo "== It restarts, and the router has lost BFD"
signal_daemon KILL d2
expect "the dead daemon is a condition" wait_until 3 has_condition "bgp_daemon_down d2"
sed -i '/^protocol bgp d2/s/neighbor/bfd off; neighbor/' "$SCRATCH/gw.conf" && birdc -s "$SCRATCH/gw.ctl" configure >/dev/null
# FRR 10.3 opens no session while BFD is down.
if [ "$DAEMON" = frr10 ]; then start_daemon d2 --no-bfd; else start_daemon d2; fi || give_up "the routing daemon does not start again"
expect_both "both announce again" 30 "d1 d2"
[ "$DAEMON" = frr10 ] || expect "BFD is a condition" wait_until 8 has_condition "bgp_bfd_down d2"

echo "== Its agent dies, and then its machine"
agent-pids d2 | cut -d ' ' -f 2 | xargs kill -9
expect_both "a dead agent's director gets no traffic" 4 d1
expect "it remains a last resort" not has_no_route d2
power-off d2
expect "the router drops it without BFD" wait_until 10 has_no_route d2
