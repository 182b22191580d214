#!/bin/bash
# Mocks of Slack, DingTalk, WeCom, Feishu and PagerDuty accept the agent's messages; refusals,
# redirects and rate limits are reported and block nothing, and no token leaks.
# lab: --alone --packages json_pp:perl -- it waits for a Retry-After and for a restarted agent
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/notify.sh"

start_mock
echo SIGNSECRET >$BOARD/sign
echo ROUTINGSECRET >$BOARD/routing
echo WRONGSECRET >$BOARD/wrong
echo 'Authorization: Bearer HEADERSECRET' >$BOARD/headers
# The first address drops packets, and the second refuses them.
printf '%s hook.test\n' 10.0.0.9 10.0.0.22 10.0.0.10 >>/etc/hosts
echo 'multi on' >/etc/host.conf
dingtalk=("url = \"$MOCK/dingtalk/robot/send?access_token=DINGSECRET\"" 'format = "dingtalk"')
feishu=("url = \"$MOCK/feishu/open-apis/bot/v2/hook/FEISHUSECRET\"" 'format = "feishu"')
pagerduty=("url = \"$MOCK/pagerduty/v2/enqueue\"" 'format = "pagerduty"')
headers="headers_file = \"$BOARD/headers\""
incidents() {
  accepted pagerduty | jq -rs 'reduce .[] as $e ({}; .[$e.dedup_key] = $e.payload) | [.[] | values | "\(.class) \(.source)"] | sort | join(",")'
}
incidents_are() { [ "$(incidents)" = "$1" ]; }

expect_notify_test "a wrong DingTalk secret" 'errcode 310000: sign not match' "${dingtalk[@]}" "secret_file = \"$BOARD/wrong\""
expect_notify_test "no Feishu signature" 'code 19021' "${feishu[@]}"
expect_notify_test "a wrong routing key" '^status 400 Bad Request: Invalid routing key$' "${pagerduty[@]}" "routing_key_file = \"$BOARD/wrong\""
expect_notify_test "a missing file" "cannot read $BOARD/none" "${pagerduty[@]}" "routing_key_file = \"$BOARD/none\""
expect_notify_test "an echoed token" 'Cannot POST /…/…$' "url = \"$MOCK/unknown/ECHOSECRET\""
expect_notify_test "a redirect to another host" 'not followed' 'url = "http://hook.test:8080/away"' "$headers"
expect "the other host got nothing" not grep -q stolen $BOARD/requests

expect "the cluster serves" wait_until 20 serves
setting r1 \
  '[[notify]]' "url = \"$MOCK/slack/services/T1/B1/SLACKSECRET\"" 'format = "slack"' 'kinds = ["server"]' \
  '[[notify]]' "${dingtalk[@]}" "secret_file = \"$BOARD/sign\"" \
  '[[notify]]' "url = \"$MOCK/wecom/cgi-bin/webhook/send?key=WECOMSECRET\"" 'format = "wecom"' \
  '[[notify]]' "${feishu[@]}" "secret_file = \"$BOARD/sign\"" \
  '[[notify]]' "${pagerduty[@]}" "routing_key_file = \"$BOARD/routing\"" \
  '[[notify]]' 'url = "http://hook.test:8080/moved"' "$headers"
expect "notify test passes" show_output on r1 lvs-agent notify test
expect_eq "PagerDuty's test alert" "$(accepted pagerduty | jq -r .event_action | xargs), open: $(incidents)" "trigger resolve, open: "
setting r1 '[[notify]]' "url = \"$MOCK/wecom/cgi-bin/webhook/send?key=WRONGSECRET\""
show_output on r1 lvs-agent notify test
expect_eq "the exit code with a failing receiver" $? 1
restart r1
expect "the cluster serves again" wait_until 20 serves

printf 'HTTP/1.1 429 Too Many Requests\r\nRetry-After: 15\r\nContent-Length: 0\r\n\r\n' >$BOARD/slack.once
crash-web r2
expect "status shows Slack's rate limit" wait_until 10 problem d1 'cannot notify slack .*status 429'
expect "status shows a refusal inside a 200" wait_until 5 problem d1 'cannot notify .*status 200 OK: errcode 93000.*number 7'
crash-web r3
expect "Slack gets no other event meanwhile" not wait_until 5 has_accepted slack 'server-down: http/r[23]'
for service in slack dingtalk wecom feishu guarded; do
  expect "$service gets a message that names the server" wait_until 20 has_accepted $service 'http/r2:\? is down'
done
expect "Slack gets the later event too" has_accepted slack 'server-down: http/r3'
expect_ge retry_after_s "$(awk '$2 == "slack" && /server-down: http\/r2/ { waited = $1 - first; first = $1 } END { print waited }' $BOARD/requests)" 15
expect "Slack's problem is over" wait_until 5 not problem r1 'cannot notify slack'
expect_eq "open incidents" "$(incidents)" "server_down http/r2,server_down http/r3"

start-web r3
expect "a recovery resolves its incident" wait_until 10 incidents_are "server_down http/r2"
stop-agent r1
start-web r2
start-agent r1
expect "so does one that happens while the agent is stopped" wait_until 40 incidents_are ""
expect "a restarted sender pages for no healthy node" not has_accepted pagerduty node_unreachable

visible() {
  cat "$LVS_LAB_LOG"/*.agent.log
  for host in d1 r1; do on $host sh -c 'lvs-agent status --json; lvs-agent events --json; cat /var/lib/lvs-agent/*.json* /var/lib/lvs-agent/raft.redb'; done
}
expect_eq "secrets in logs, status, events and data directories" "$(visible | grep -ac SECRET)" 0
stop_mock
