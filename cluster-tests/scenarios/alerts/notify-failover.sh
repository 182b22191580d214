#!/bin/bash
# A fault that every director has stays one page while the VIP moves, and a BACKUP's FAULT is
# reported.
# lab: --packages nft:nftables,json_pp:perl -- it watches a page for 20 s after each of four moves
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/notify.sh"
. "$(dirname "$0")/../../lib/vip-probe.sh"

start_mock
echo ROUTINGSECRET >$BOARD/routing
echo 0 >$BOARD/track
setting d2 '[[track]]' 'name = "ready"' 'type = "file"' "path = \"$BOARD/track\""
setting r1 '[[notify]]' "url = \"$MOCK/plain\"" 'kinds = ["condition", "vip"]' \
  '[[notify]]' "url = \"$MOCK/pagerduty\"" 'format = "pagerduty"' "routing_key_file = \"$BOARD/routing\""
restart r1 && restart d2
sleep 12
# told CODE: the messages of both receivers about a condition, without PagerDuty's repeats.
told() {
  accepted plain | jq -r "select(.subject | startswith(\"$1\")) | .kind"
  accepted pagerduty | jq -r "select(.dedup_key | contains(\"$1\")) | .event_action + \" \" + .dedup_key" | uniq | cut -d ' ' -f 1
}
was_told() { [ "$(told "$1" | xargs)" = "$2" ]; }
OPEN="condition-raised trigger" CLOSED="condition-raised condition-cleared trigger resolve"

expect "the probe passes" wait_until 10 probes_are passing
both firewall input "ip daddr $VIP drop"
sleep 20
expect_eq "after the failover for a failing probe" "$(told vip_probe_failed | xargs)" "$OPEN"
expect "a switchover" on d1 lvs-agent switchover web --to "$(other "$(holder)")"
sleep 20
expect_eq "after that" "$(told vip_probe_failed | xargs)" "$OPEN"
dead=$(holder) && power-off "$dead"
sleep 25
expect_eq "after a power loss that leaves no prober" "$(told vip_probe_failed | xargs)" "$OPEN"
no_firewall "$(holder)" && power-on "$dead"
expect "the repair ends the page" wait_until 15 was_told vip_probe_failed "$CLOSED"

apply < <(group "\"$VIP\"" && service marked 'mark = 1' 'vip_probe = false' 'check = { type = "tcp", port = 80 }')
expect "a missing mark rule pages" wait_until 15 was_told mark_rule_missing "$OPEN"
expect "a switchover" on d1 lvs-agent switchover web --to "$(other "$(holder)")"
sleep 20
expect_eq "after that" "$(told mark_rule_missing | xargs)" "$OPEN"
both firewall prerouting "ip daddr $VIP meta mark set 1"
expect "the rule ends the page" wait_until 10 was_told mark_rule_missing "$CLOSED"

apply < <(group "\"$VIP\"" 'vrrp = { vrid = 5, interval = "200ms", priorities = { d1 = 200 } }')
restart d2
sleep 5
expect "d2 is BACKUP" wait_until 10 holds d1
expect "starts and moves are no FAULT" not has_accepted plain vip-fault
echo 1 >$BOARD/track
expect "its FAULT is sent" wait_until 10 has_accepted plain '"vip-fault".*d2 cannot take it over'
echo 0 >$BOARD/track
expect "and so is the end" wait_until 10 has_accepted plain vip-fault-ended
stop_mock
