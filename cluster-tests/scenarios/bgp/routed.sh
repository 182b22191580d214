#!/bin/bash
# Only the lease holder announces a routed group, and the directors are in different subnets. A
# switchover keeps connections, and the route survives a lost session, quorum or holder.
# lab: --cluster none --packages bird:bird2,nft:nftables -- five moves, with recovery from each
. "$(dirname "$0")/../../lib.sh"
DIRECTORS="d1 d2"
. "$(dirname "$0")/../../lib/bgp.sh"

# announced_promptly NAME HOST: checks the time from HOST's latest lease to its announcement.
announced_promptly() {
  local delay_us=$(($(last_us "$2" route=announced) - $(last_us "$2" "VIP acquired")))
  expect "$1: the announcement follows the lease" [ $delay_us -ge 0 ]
  expect_le "$1.announcement_ms" $((delay_us / 1000)) 50
}

# d2 moves to 10.0.1.0/24, behind another interface of the router.
address() { case $1 in d1) echo 10.0.0.11 ;; d2) echo 10.0.1.12 ;; r*) echo "10.0.0.2${1#r}" ;; esac; }
bgp_network
ip link set d2-0 nomaster && ip link set d2-0 netns gw
gw ip addr add 10.0.1.1/24 dev d2-0 && gw ip link set d2-0 up
on d2 sh -c 'ip addr flush eth0 && ip addr add 10.0.1.12/24 dev eth0 && ip route add default via 10.0.1.1'
on d2 sed -i 's/10[.]0[.]0[.]12/10.0.1.12/; s/"10[.]0[.]0[.]1"/"10.0.1.1"/' /etc/lvs-agent/agent.toml
for host in d1 $SERVERS; do on "$host" ip route add 10.0.1.0/24 via 10.0.0.1; done
bgp_cluster d1 d2
apply < <(bgp_group routed "$VIP" && echo 'prefer = ["d1"]' && bgp_service http 'port = 80' 'scheduler = "rr"' 'forward = "tun"')
wait_until 20 eval '[ "$(status r1 "(.cluster.voters | length), (.vips[0].could_hold | length)" | xargs)" = "3 1" ]'
first=$(status r1 '.vips[0].holder') && second=$(other "$first")
expect_routes "the holder announces" 10 "$first"
expect "the standby has no route" has_no_route "$second"
all_fit
show_output on r1 lvs-agent explain web
expect_eq "mode" "$(status r1 '.vips[0].mode')" routed
expect "verify finds nothing" show_output on d1 lvs-agent verify

echo "== Planned moves"
load 100
expect "a switchover" show_output on d1 lvs-agent switchover web --to "$second"
expect_routes "the route follows it" 1 "$second"
announced_promptly switchover "$second"
expect "the former holder withdraws" wait_until 2 has_no_route "$first"
sleep 1
stop-agent "$second"
expect_routes "the route follows a stopping agent's lease" 1 "$first"
announced_promptly stop "$first"
expect "it leaves no route" has_no_route "$second"
unharmed "planned moves"
start-agent "$second"
wait_until 20 eval '[ "$(status r1 ".vips[0].could_hold[]")" = "$second" ]'
# It stands in until it has heard from the holder.
sleep 1

echo "== The holder loses its session"
birdc -s "$SCRATCH/gw.ctl" disable "$first" >/dev/null
expect_routes "the lease moves" 10 "$second"
expect_le lost_session_ms "$WAITED" 1500
sleep 1
birdc -s "$SCRATCH/gw.ctl" enable "$first" >/dev/null
all_fit

echo "== No quorum"
load 100
for host in d1 d2 r1; do
  on $host nft 'add table inet fw; add chain inet fw input { type filter hook input priority 0; }; add rule inet fw input tcp dport 7400 drop; add rule inet fw input udp dport 7401 drop'
done
expect "the group is in fallback mode" wait_until 10 eval '[ "$(status d1 ".vips[0].mode")" = fallback ]'
expect_routes "the route stays" 0 "$second"
unharmed "no quorum"
for host in d1 d2 r1; do on $host nft delete table inet fw; done
wait_until 20 eval '[ "$(status d1 ".vips[0] | .mode, .holders == [.holder]" | xargs)" = "routed true" ]'
sleep 2

echo "== The holder loses power"
fast_bfd
[ "$(status d1 '.vips[0].holder')" = d1 ] || on d1 lvs-agent switchover web --to d1
expect_routes "d1 announces" 2 d1
start requests far probe http "http://$VIP/" --every 10 --for 3
sleep 1
power-off d1
collect requests
expect_le outage_ms "$(value outage_ms "$LINE")" 600
expect_routes "d2 announces" 0 d2
announced_promptly power_loss d2
