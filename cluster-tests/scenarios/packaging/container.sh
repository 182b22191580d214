#!/bin/bash
# Directors and real servers run the image under runc, with the settings of the compose example. An
# upgrade from the last release's image fails no request, and the VIP fails over. Hooks and scripts
# run, orphans are reaped, and faults elsewhere leave a container healthy. A missing capability and a
# read-only /proc/sys are named.
# lab: --cluster none --alone --real-servers 2 --memory 1536 --timeout 600 --images --released d68edf08 --packages runc:runc,/usr/lib/python3/dist-packages/yaml:python3-yaml -- runc starts for every command
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/runc.sh"

NEW=$LVS_LAB_BUNDLE OLD=$LVS_LAB_BUNDLE_d68edf08
use_compose
# Docker runs the image's own check if the example's is left out.
expect "the image has the example's health check" grep -qF "HEALTH_CHECK=$(jq '.check[2]' <<<"$CONTAINER")" "$EXAMPLES/../../scripts/packaging/image"

for host in d1 d2; do
  setting $host '[scripts]' 'user = "lvs-check"' '[[notify]]' 'move_script = "moved"' \
    '[[hook]]' 'vip = "web"' 'user = "root"' "on_master = 'ip -o addr show dev eth0 >/tmp/hook'"
  on $host sh -c 'chmod 755 /etc/lvs-agent && mkdir /etc/lvs-agent/checks && install /dev/stdin /etc/lvs-agent/checks/moved' <<'SCRIPT'
#!/bin/sh
echo "$(id -un) $3" >/tmp/moved
# Outlives the script, so that PID 1 inherits it.
sleep 1 >/dev/null 2>&1 &
SCRIPT
done
for host in d1 d2 r1 r2; do start_container $host "$OLD"; done
expect "a container is healthy before it has joined" wait_until 10 is_healthy d1
within d1 lvs-agent init >/dev/null || give_up "no cluster"
for host in d2 r1 r2; do wait_until 10 responds $host && join_within $host d1 || give_up "$host does not join"; done
head -n -5 "$(dirname "$0")/../../cluster.toml" | within d1 lvs-agent apply - >/dev/null || give_up "the file is not applied"
has_pool() { sends_to "$1" r1 && sends_to "$1" r2; }
wait_until 20 eval 'held && both has_pool && serves_client' || give_up "the cluster does not serve"

echo "== image upgrade"
active=$(holder)
start probe on c probe http "http://$VIP/" --every 20 --for 200
for host in r1 r2 "$(other "$active")" "$active"; do
  expect "the cluster can spare $host" show_output within "$host" lvs-agent restart
  expect "its container stops in time" stop_container "$host"
  [ "$host" != r1 ] || mark
  start_container "$host" "$NEW"
  POLL=0.5 expect "the new one is healthy" wait_until 20 is_healthy "$host"
done
POLL=0.5 expect "the upgrade is finished" wait_until 20 show_output within d1 lvs-agent upgrade finish
expect_ok "health after the upgrade" d1
expect "the requests ran to the end" end probe
collect probe
expect_eq failed "$(value failed "$LINE")" 0
expect "verify passes" show_output within d1 lvs-agent verify
expect "doctor passes" show_output within d1 lvs-agent doctor
expect "the guard is real-time and locked in memory" not logged 'cannot lock memory|cannot get real-time' r1

active=$(holder) standby=$(other "$active")
# replace HOST [JQ]: replaces the host's container with one whose settings JQ has changed.
replace() { stop_container "$1" && start_container "$1" "$NEW" "${2:-.}" && wait_until 10 responds "$1"; }
names() { status_within "$active" '.problems[]' | grep -E -- "$1"; }
doctor_names() { within "$1" lvs-agent doctor 2>&1 | grep -E -- "$2"; }

echo "== SIGHUP to PID 1"
setting "$active" '[[track]]' 'name = "own"' 'type = "command"' 'command = "true"'
within "$active" sh -c 'kill -HUP 1'
has_track() { [ "$(status_within "$active" 'any(.nodes[]; .tracks.own.state == "passing")')" = true ]; }
POLL=1 expect "the new track is loaded" wait_until 10 has_track

echo "== a director without NET_RAW"
replace "$standby" '.capabilities -= ["NET_RAW"]'
POLL=1 expect "status names it" wait_until 15 names "NET_RAW"
expect "doctor names it" doctor_names "$standby" NET_RAW
expect "the VIP does not move there" not show_output within "$active" lvs-agent switchover web --to "$standby"
expect "the active director keeps it" holds "$active"
replace "$standby"

echo "== a real server with a read-only /proc/sys"
stop_container r2
on r2 sh -c "ip addr del $VIP/32 dev lo && sysctl -qw net.ipv4.conf.all.arp_ignore=0 net.ipv4.conf.lo.arp_ignore=0"
start_container r2 "$NEW" '.sysctls = false'
POLL=1 expect "status names it" wait_until 15 names '/proc/sys.*read-only|read-only.*/proc/sys'
expect "doctor names it" doctor_names r2 '/proc/sys.*read-only|read-only.*/proc/sys'
expect "the server does not take the VIP" not vip_on_lo r2
replace r2
expect_ok "health with the example's settings" "$active"

echo "== failover"
start probe on c probe http "http://$VIP/" --every 5 --for 3
sleep 1
power-off "$active"
collect probe
expect_le outage_ms "$(value outage_ms "$LINE")" 500
expect "the hook ran as root, with the VIP in place" within "$standby" grep -q " $VIP/" /tmp/hook
expect_eq "the script's user and state" "$(within "$standby" cat /tmp/moved)" 'lvs-check MASTER'
sleep 1
expect_eq zombies "$(zombies "$standby")" 0

echo "== faults elsewhere"
crash-web r1 && crash-web r2 && cut "$standby" r1 && cut "$standby" r2
POLL=1 expect "the cluster is critical" wait_until 20 eval '[ "$(status_within "$standby" .health)" = critical ]'
sleep 3
expect "without quorum and web servers, the container is healthy" is_healthy "$standby"
