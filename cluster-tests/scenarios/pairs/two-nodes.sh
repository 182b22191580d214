#!/bin/bash
# Follows docs/two-nodes.md under systemd, with the page's own commands, nginx on lb1 and HAProxy on
# lb2: from keepalived and with both setups to a failover, through routine work and the loss of the
# only voter, and on to the witness of docs/nodes.md.
# lab: --cluster none --packages nginx:nginx,haproxy:haproxy -- boots systemd on two hosts
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/pair.sh"
. "$(dirname "$0")/../../lib/systemd.sh"

declare -A PROXY=([d1]=nginx [d2]=haproxy)
SAID=$SCRATCH/said
# follow HOST FIRST_LINE: runs such a block on the host, and collects its output.
follow() {
  local commands && commands=$(block "$2" | sed "s/nginx/${PROXY[$1]}/") && [ -n "$commands" ] || return
  show_output inside "$1" env PATH="/run/lvs:$PATH" sh -exc "cd /tmp; $commands" && cat "$SCRATCH/last-output" >>"$SAID"
}
agent() { inside "$1" /run/lvs/lvs-agent "${@:2}"; }
take_token() { TOKEN=$(grep -m 1 -oE 'lvs1_[^ ]+' "$SCRATCH/last-output"); }
answered_by() { [ "$(on c curl -s -m 1 "http://$VIP/")" = "lb${1#d}" ]; }
served_by() { holds "$1" && answered_by "$1"; }
voters() { agent "$1" status --json | jq -r '.cluster.voters | join(" ")'; }
# test_failover NAME HOST: step 3 of the page. HOST must be active at the end: `same` or `other`.
test_failover() {
  local active standby last
  wait_until 15 held && active=$(holder) && standby=$(other "$active") || give_up "$1: no holder"
  expect "$1: $active serves" wait_until 15 served_by "$active"
  expect "$1: the proxy is stopped" follow "$active" '# on the active node'
  expect "$1: status shows the track" grep -q TRACKS "$SCRATCH/last-output"
  expect "$1: $standby serves" wait_until 2 served_by "$standby"
  expect "$1: the proxy is started" follow "$active" '# on the same node'
  sleep 8
  if [ "$2" = same ]; then last=$active; else last=$standby; fi
  expect "$1: $last serves afterwards" wait_until 5 served_by "$last"
}

for n in 1 2; do
  on d$n rm /etc/lvs-agent/agent.toml
  boot d$n 2>/dev/null || give_up "systemd does not run on d$n: $(tail "$SCRATCH/systemd.d$n.log")"
  # The hosts share /etc and /var.
  inside d$n sh -e <<SETUP || give_up "${PROXY[d$n]} and keepalived do not start"
hostname lb$n
for dir in /etc/systemd/system /etc/keepalived /etc/init.d /etc/nginx /var/lib/nginx /var/log/nginx /etc/haproxy; do
  mkdir -p \$dir && mount -t tmpfs private \$dir
done
cat >/etc/nginx/nginx.conf <<CONF
user root; pid /run/nginx.pid; events {}
http {
  upstream app { server $(address r2); }
  server { listen 80; listen 443; return 200 lb$n; }
  $(block '# nginx.conf, in the http block')
}
CONF
cat >/etc/haproxy/haproxy.cfg <<CONF
global
  maxconn 100
  nbthread 1
listen app
  mode http
  bind :80,:443
  http-request return status 200 content-type text/plain string lb$n
  server r2 $(address r2):80 check
$(block '# haproxy.cfg')
CONF
cat >/etc/keepalived/keepalived.conf <<CONF
vrrp_script proxy {
  script "/usr/bin/pgrep -x ${PROXY[d$n]}"
  interval 1
}
vrrp_instance web {
  interface eth0
  virtual_router_id 51
  priority $((200 - 50 * n))
  virtual_ipaddress {
    $VIP
  }
  track_script {
    proxy
  }
}
CONF
for unit in keepalived ${PROXY[d$n]}; do
  mkdir /etc/systemd/system/\$unit.service.d
  printf '[Unit]\nDefaultDependencies=no\n[Service]\nBindReadOnlyPaths=\n' >/etc/systemd/system/\$unit.service.d/lab.conf
done
systemctl daemon-reload && systemctl start ${PROXY[d$n]} keepalived
SETUP
done

POLL=0.5 wait_until 20 served_by d1 || give_up "keepalived does not serve"
follow d2 '# on lb2, the BACKUP' && take_token || give_up "the BACKUP is not taken over"
follow d1 '# on lb1, the MASTER' || give_up "the MASTER is not taken over"
test_failover "from keepalived" same

# from_nothing HEADING AGENT_FILE: wipes both nodes, and follows step 1 for one of the setups.
from_nothing() {
  local host
  for host in d1 d2; do
    agent $host withdraw --yes >/dev/null 2>&1
    inside $host sh -c 'systemctl stop lvs-agent && rm -rf /etc/lvs-agent/* /var/lib/lvs-agent/*' || give_up "$host is not reset"
  done
  follow d1 '# on lb1; copy the file to lb2, with its mode' || give_up "no secret"
  on d1 tar -cC /etc/lvs-agent enrol.secret | on d2 tar -xC /etc/lvs-agent
  for host in d1 d2; do
    setting $host "$2"
    block '# cluster.toml' "### $1" | on $host sh -c 'cat >/etc/lvs-agent/cluster.toml'
    follow $host '# on lb1 and lb2' || give_up "$host does not start"
  done
  # keepalived needs one of each.
  expect_eq "$1: commands after the installation" "$(block '# on lb1 and lb2' | grep -vc '^#')" 1
  expect_eq "$1: files" "$(on d2 ls /etc/lvs-agent | wc -l)" 3
}
routine_work() { # NAME
  local host active
  start probe on c probe http "http://$VIP/" --every 50 --for 120
  for host in d1 d2; do expect "$1: $host restarts" follow $host '# on each node in turn'; done
  active=$(holder)
  expect "$1: maintenance begins" follow "$active" '# before the work'
  expect "$1: maintenance ends" follow "$active" '# after the work'
  end probe && collect probe
  expect_eq "$1: failed requests in routine work" "$(value failed "$LINE")" 0
}

# Only this setup uses IPVS, so its output is kept apart.
SAID=$SCRATCH/said-with-ports
from_nothing 'Named ports' "$(block '# agent.toml')"
POLL=1 expect "named ports: lb1 serves" wait_until 15 served_by d1
POLL=1 expect "named ports: health is OK" wait_until 15 agent d1 health
expect "named ports: the proxy is stopped" follow d1 '# on the active node'
expect "named ports: status shows the server" grep -q 'lb1 .* down' "$SCRATCH/last-output"
expect "named ports: lb2 serves" answered_by d2
expect "named ports: the proxy is started" follow d1 '# on the same node'
POLL=1 expect "named ports: clients return to lb1" wait_until 5 served_by d1
routine_work "named ports"

SAID=$SCRATCH/said
from_nothing 'Floating address' "$(block '# agent.toml' | sed 's/, "real-server"//' && guide_track)"
test_failover "floating address" other
routine_work "floating address"

lost=d$(voters d1 | tr -d lb) && survivor=$(other "$lost")
on "$lost" ip link set eth0 down
expect "$survivor serves within 4 s of losing the voter" wait_until 4 served_by "$survivor"
refused "a change without the voter" "lvs-agent recover" agent "$survivor" token create
expect "the survivor recovers" follow "$survivor" '# on the remaining node'
expect "it can make changes" show_output agent "$survivor" token create
on "$lost" ip link set eth0 up
follows() { [ "$(voters "$lost")" = "lb${survivor#d}" ] && agent "$lost" health >/dev/null; }
POLL=1 expect "the other node follows it" wait_until 60 follows

NODES_PAGE=${PAGE%/*}/nodes.md
PAGE=$NODES_PAGE follow d1 '# on lb1, for the witness' && take_token || give_up "no token for the witness"
# The witness has no systemd, so the lab starts its agent.
on r1 rm /etc/lvs-agent/agent.toml
expect "the witness joins" show_output on r1 sh -exc "$(PAGE=$NODES_PAGE block '# on the witness' | sed 's/.* configure .*/&; start-agent r1; sleep 2/')"
three_vote() { [ "$(voters d1 | wc -w)" = 3 ]; }
POLL=1 wait_until 60 three_vote || give_up "three nodes do not vote"
active=$(holder)
traffic 60
PAGE=$NODES_PAGE expect "[vip.vrrp] is removed" follow d1 '# on either node, with three voters'
sleep 3
undisturbed
expect_eq "mode and holder" "$(agent d1 status --json | jq -r '.vips[0] | "\(.mode) \(.holder)"')" "lease lb${active#d}"
test_failover "with a lease" other
for host in d1 d2; do inside $host systemctl stop ${PROXY[$host]}; done
sleep 5
expect "with both proxies dead, one node keeps the VIP" held
inside d2 systemctl start haproxy
expect "the first proxy to return serves" wait_until 15 served_by d2
inside d1 systemctl start nginx && sleep 8
on d2 ip link set eth0 down
expect "lb1 serves after the failover wait for lb2" wait_until 3 served_by d1
expect "changes work without lb2" show_output agent d1 token create

expect "no command for a floating address mentions IPVS" not grep -iE 'ipvs|ip_vs' "$SAID"
