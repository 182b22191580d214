#!/bin/bash
# The commands of docs/paging.md lead to a test page. After that, the loss of all servers and the loss
# of all directors each send one page, and the inhibit rules mute only what they should.
# lab: --packages prometheus:prometheus,prometheus-alertmanager:prometheus-alertmanager,openssl:openssl -- pages take a minute or two
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/notify.sh"

PROJECT=$(readlink -f "$(dirname "$0")/../../..")
ETC=$SCRATCH/etc
mkdir "$ETC" "$SCRATCH/default"
start_mock

# The manual runs on the client, with these stand-ins.
cat >"$SCRATCH/manual.sh" <<STANDINS
set -e
apt-get() { :; }
ssh() { on "d\${1#root@10.0.0.1}" sh -c "\${*:2}"; }
systemctl() {
  [ -e prometheus.yml ] || return 0
  sed -i 's|https://ntfy.sh/[^?-]*-[0-9a-f]*|$MOCK/plain/ntfy|' alertmanager.yml
  sed -i 's|/etc/prometheus|$ETC|' prometheus.yml
  . ../default/prometheus
  prometheus \$ARGS --config.file prometheus.yml --storage.tsdb.path tsdb 2>"$LVS_LAB_LOG/prometheus.log" &
  . ../default/prometheus-alertmanager
  prometheus-alertmanager \$ARGS --config.file alertmanager.yml --storage.path alerts 2>"$LVS_LAB_LOG/alertmanager.log" &
  sleep 30
}
STANDINS
sed -n '/^```sh$/,/^```$/{/^```/!p}' "$PROJECT/docs/paging.md" |
  sed "s|/etc/prometheus|$ETC|; s|/etc/default|$SCRATCH/default|; s|/usr/share/lvs-agent|$PROJECT/examples|" >>"$SCRATCH/manual.sh"
expect "the cluster serves" wait_until 20 serves
show_output on c bash "$SCRATCH/manual.sh" || give_up "a command of the manual fails"
expect_eq "scraped directors" "$(grep -c '=> 1 @' "$SCRATCH/last-output")" 2
expect "Prometheus knows Alertmanager" grep -qF '"activeAlertmanagers":[{' "$SCRATCH/last-output"
expect_eq "their ports on the network" "$(on c ss -Hltun | awk '$5 ~ /:909[034]$/ && $5 !~ /^127/')" ""

# sent RECEIVER: one line for each message about the cluster, with its firing alerts.
sent() {
  accepted plain | jq -r --arg to "$1" 'select(.receiver == $to and .groupLabels.job == "lvs") |
    [.alerts[] | select(.status == "firing") | .labels.alertname] | unique | join("+") | sub("^$"; "resolved")' | xargs
}
has_paged() { sent pages | grep -q "$1"; }
POLL=5
for host in r1 r2 r3; do crash-web $host; done
expect "the test page arrives" wait_until 40 has_accepted plain '"receiver":"pages".*"summary":"Paging works"'
expect "the loss of all servers pages" wait_until 100 has_paged .
power-off d1 && power-off d2
expect "the loss of all directors pages" wait_until 170 has_paged Unreachable
expect_eq "the pages" "$(sent pages)" "LvsServiceDown LvsClusterUnreachable"
expect_eq "the warnings" "$(sent warnings)" ""

# unmuted CASE ALERT…: adds alerts (NAME[,LABEL=VALUE…]) to a cluster of their own, and prints those
# that are not inhibited.
unmuted() {
  local alert labels amtool=(on c amtool --alertmanager.url=http://localhost:9093)
  for alert in "${@:2}"; do
    IFS=, read -ra labels <<<"$alert"
    "${amtool[@]}" alert add "alertname=Lvs${labels[0]}" "${labels[@]:1}" job=cases "cluster=$1"
  done
  "${amtool[@]}" alert query -o json "cluster=$1" | jq -r '[.[].labels | .alertname[3:] + (.node // .service // "")] | sort | join(" ")'
}
expect_eq "with all directors down" "$(unmuted a AllDirectorsDown ClusterUnreachable VipDown NoQuorum DirectorDown)" AllDirectorsDown
expect_eq "with a VIP down" "$(unmuted b VipDown,vip=web NoQuorum VipNoStandby,vip=web ServiceDown,service=dns)" "NoQuorum ServiceDowndns VipDown"
expect_eq "without a quorum" "$(unmuted c NoQuorum DirectorDown,node=d1 AgentDown,node=d1)" NoQuorum
expect_eq "with one director down" "$(unmuted d DirectorDown,node=d1 AgentDown,node=d1 AgentDown,node=r1 VipNoStandby)" "AgentDownr1 DirectorDownd1"
expect_eq "with one service down" "$(unmuted e ServiceDown,service=a VipProbeFailing,service=a VipProbeFailing,service=b)" "ServiceDowna VipProbeFailingb"
stop_mock
