#!/bin/bash
# Debian's Alertmanager has an alert for as long as its fault holds, also when the sending node dies
# or the faulty server is removed.
# lab: --packages prometheus-alertmanager:prometheus-alertmanager -- it waits a minute for an alert to be repeated
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/notify.sh"

printf '%s\n' 'route: { receiver: nobody }' 'receivers: [{ name: nobody }]' >$BOARD/alertmanager.yml
on c prometheus-alertmanager --config.file $BOARD/alertmanager.yml --storage.path $BOARD/data --cluster.listen-address= 2>"$LVS_LAB_LOG/alertmanager.log" &
alertmanager=$!
wait_until 30 listens 9093 || give_up "Alertmanager does not start"
alerts() { on c curl -s http://10.0.0.10:9093/api/v2/alerts | jq -r "$1"; }
firing() { alerts '[.[].labels | "\(.alertname) \(.subject) \(.severity)"] | sort | join(",")'; }
are_firing() { [ "$(firing)" = "$1" ]; }
fires() { firing | grep -q "$1"; }

expect "the cluster serves" wait_until 20 serves
for host in r1 r2; do
  setting $host '[[notify]]' 'url = "http://10.0.0.10:9093"' 'format = "alertmanager"' 'kinds = ["server-down", "condition", "node-silent"]'
  restart $host
  expect "the cluster serves again" wait_until 20 serves
done
expect "notify test passes" show_output on r1 lvs-agent notify test
expect "it leaves no alert" not fires notify_test
expect_notify_test "a wrong path" 'status 40[45]' 'url = "http://10.0.0.10:9093/alerts"' 'format = "alertmanager"'

for host in r1 r2 r3; do crash-web $host; done
expect "a critical condition fires" wait_until 15 fires "service_down http critical"
start-web r1
start-web r2
expect "only the server that is still down fires" wait_until 30 are_firing "server_down http/r3 warning"
ends() { alerts '.[0].endsAt'; }
first_end=$(ends)
is_extended() { [[ $(ends) > $first_end ]]; }
POLL=5 expect "the alert is repeated before it expires" wait_until 70 is_extended

power-off r1
expect "r2 takes over" wait_until 30 fires "node_unreachable r1 warning"
expect_eq "alerts for r3" "$(alerts '[.[] | select(.labels.subject == "http/r3")] | length')" 1
awk -v RS= -v ORS='\n\n' '!/^\[\[service.server\]\]\nname = "r3"/' "$LVS_LAB_CLUSTER" >"$SCRATCH/without.toml"
expect "r3 is removed while it is down" show_output on d1 lvs-agent apply "$SCRATCH/without.toml"
expect "r2 resolves the alert that r1 has fired" wait_until 10 not fires http/r3
power-on r1
expect "nothing fires in the end" wait_until 40 are_firing ""
kill $alertmanager
