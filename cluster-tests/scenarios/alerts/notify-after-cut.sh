#!/bin/bash
# A director whose link returns does not page with what it saw while it was cut off. One that is
# left alone and cannot serve still pages.
# lab: --cluster none --real-servers 1
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/notify.sh"

start_mock
(umask 077 && echo ROUTINGSECRET >$BOARD/routing)
both setting '[[track]]' 'name = "ready"' 'type = "file"' "path = \"$BOARD/broken\"" 'expects = "absent"' \
  '[[notify]]' "url = \"$MOCK/pagerduty\"" 'format = "pagerduty"' "routing_key_file = \"$BOARD/routing\"" 'kinds = ["condition"]' \
  '[[notify]]' "url = \"$MOCK/plain\"" 'format = "alertmanager"' 'kinds = ["condition"]'
{ vips_alone && echo 'vrrp = { vrid = 51 }'; } >"$SCRATCH/cluster.toml"
form-cluster --hosts d1,d2 "$SCRATCH/cluster.toml" || give_up "no cluster"
# Alertmanager gets ended and firing alerts in one request. A firing one ends in the future.
has_firing() { accepted plain | jq -se 'any(.[][]; .endsAt > (now + 60 | todate))' >/dev/null; }
POLL=1
sleep 12

for host in d1 d2; do
  ip link set "$host-0" down && sleep 10 && ip link set "$host-0" up && sleep 15
  expect "the return of $host pages nobody" not has_accepted pagerduty trigger
  expect "Alertmanager gets no firing alert" not has_firing
done

power-off d2 && touch $BOARD/broken
expect "a lone director pages for an outage" wait_until 25 has_accepted pagerduty 'vip_unheld.*trigger\|trigger.*vip_unheld'
expect "Alertmanager gets that alert too" wait_until 5 has_firing
stop_mock
