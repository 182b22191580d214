#!/bin/bash
# The holder loses power: the VIP fails over with an outage of at most 500 ms, and no request fails
# afterwards.
# lab: --gate --real-too
. "$(dirname "$0")/../../lib.sh"

first=$(holder)
second=$(other "$first")
start watch watch-holders --for 8
start probe on c probe http "http://$VIP/" --every 5 --for 6
sleep 1
power-off "$first"
collect probe
expect_le failover_outage_ms "$(value outage_ms "$LINE")" 500
figure failed_requests "$(value failed "$LINE")"
expect "the VIP is on $second" holds "$second"
collect watch
expect_eq "most holders at a time" "$(value holders_max "$LINE")" 1
expect_eq "most MACs that answer ARP" "$(value arp_macs_max "$LINE")" 1

start probe on c probe http "http://$VIP/" --every 5 --for 3
collect probe
expect_eq "failed requests afterwards" "$(value failed "$LINE")" 0
expect "the log names both directors and the reason" wait_until 10 \
  grep -q "active director changed vip=web from=$first to=$second why=\"$first is unreachable\"" "$LVS_LAB_LOG/$second.agent.log"
expect "the death is a warning" grep -q "WARN.*node is unreachable node=$first" "$LVS_LAB_LOG/$second.agent.log"
expect "no log has debug notation or node IDs" not grep -E '(INFO|WARN) .*(Some\(|=None|[=( ]n[0-9]+\b)' "$LVS_LAB_LOG"/*.agent.log
expect "stats counts the connections" grep -qE "^TCP +$VIP:80 +[1-9]" <(on r1 lvs-agent stats)

start probe on c probe http "http://$VIP/" --every 5 --for 10
power-on "$first"
expect "$first has all servers in rotation again" wait_until 10 sends_to_all "$first"
collect probe
expect_eq "failed requests while it came back" "$(value failed "$LINE")" 0
expect "one director holds the VIP" held
