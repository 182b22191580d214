#!/bin/bash
# Directors that are real servers too keep connections when the VIP moves, and a standby never sends
# a packet back, whatever entries sync has given it.
# lab: --cluster none --both-kernels --packages nft:nftables -- three moves, and six rounds of connections that must last until they are synced
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/open.sh"

for host in d1 d2; do set_roles $host 'director", "real-server' && marks $host 10.0.0.102 7; done
form-cluster "$(dirname "$0")/../../cluster.toml" || give_up "no cluster"
for host in d1 d2; do start web-$host on $host web $host 80; done
service() { # NAME ADDRESS KEYS
  printf '[[service]]\nname = "%s"\nvip = "web"\naddresses = ["%s"]\nscheduler = "rr"\n%b\ncheck = { type = "tcp", port = 80 }\n' "$@"
}
file() {
  local own='\nserver = [{ name = "d1", address = "10.0.0.11" }, { name = "d2", address = "10.0.0.12" }]'
  printf '[[vip]]\nname = "web"\ninterface = "eth0"\naddresses = ["%s", "10.0.0.101", "10.0.0.102"]\n' "$VIP"
  service dr "$VIP" "port = 80$own"
  service tunnel 10.0.0.101 "port = 80\nforward = \"tun\"$own"
  service marked 10.0.0.102 "mark = 7$own"
}
all_in() { [ "$(status "$(holder)" '[.services[].servers[].state == "in"] | all')" = true ]; }
moved() { # NAME CMD…
  from=$(holder) && to=$(other "$from")
  wait_until 30 all_in && wait_until 30 could_take "$to" || give_up "$to is not ready"
  opened 10.0.0.10{0..2}:80
  expect "$1 succeeds" eval "${*:2}"
  survived "$1" 300
  expect "$1: $to holds the VIP" holds "$to"
  expect_eq "$1: services on $from" "$(on "$from" ipvsadm -Sn | grep -c '^-A.*:80\|^-A -f')" 0
}
file | show_output on d1 lvs-agent apply --prune -
moved switchover 'show_output on d1 lvs-agent switchover web'
moved stop 'stop-agent $from'
start-agent "$from"
{ file && printf '[ipvs.sync]\nid = 1\n'; } | show_output on d1 lvs-agent apply --prune -
moved sync 'show_output on d1 lvs-agent switchover web --wait'
sleep 6
expect "the VIP stays" holds "$to"

# Another service has the standby run sync daemons. Eleven client ports are used twice, so that the
# holder's new choice of server contradicts the standby's entry. They are below the ephemeral range,
# where earlier connections are still in TIME_WAIT.
{ file && service echo "$VIP" 'port = 7\nserver = [{ name = "r1", address = "10.0.0.21" }]' && printf '[ipvs.sync]\nid = 1\n'; } | show_output on d1 lvs-agent apply --prune -
wait_until 30 all_in && sleep 7
on c sysctl -qw net.ipv4.tcp_max_tw_buckets=0
reused() { # NAME FIRST_PORT
  local vip port failed=0
  on c sysctl -qw net.ipv4.ip_local_port_range="$2 $(($2 + 10))"
  for vip in 10.0.0.10{0..2}; do
    on c probe tcp "$vip:80" --connections 11 --every 500 --for 4 >/dev/null
    # The ports are free only when the servers have closed their ends.
    let_others_run
    for port in $(seq "$2" $(($2 + 10))); do on c curl -sSf -m 0.1 -o /dev/null --local-port "$port" "http://$vip/" || failed=$((failed + 1)); done
  done
  expect_eq "$1: failed requests from reused ports" $failed 0
  expect "$1: the standby has entries" eval "on $from ipvsadm -Lnc | grep -q ':$2 '"
}
on "$from" nft flush ruleset && marks "$from" 10.0.0.102 7
reused running 21000
stop-agent "$from"
reused stopped 22000
start-agent "$from"
expect "backup_only is off again" wait_until 10 eval '[ "$(on $from sysctl -n net.ipv4.vs.backup_only)" = 0 ]'
