#!/bin/bash
# IPv4 and IPv6 connections survive a failover from an agent to keepalived with lvs_sync_daemon, and
# back. Both use the same non-default sync ID, multicast group and port.
# lab: --ci --cluster none
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"
. "$(dirname "$0")/../../lib/vrrp.sh"

for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
{
  printf '[[vip]]\nname = "web"\naddresses = ["%s", "%s"]\ninterface = "eth0"\n' "$VIP" $V6
  printf '%s\n' '[vip.vrrp]' 'vrid = 51' 'interval = "200ms"' 'priorities = { d1 = 200 }' 'preempt = false' "excluded = [\"$V6\"]"
  printf '%s\n' '[[service]]' 'name = "http"' 'vip = "web"' 'port = 80' 'forward = "dr"' '[service.check]' 'type = "http"' 'interval = "500ms"'
  for n in 1 2 3; do
    printf '[[service.server]]\nname = "r%d"\naddress = "10.0.0.2%d"\n' $n $n
    printf '[[service.server]]\nname = "r%d-v6"\naddress = "2001:db8::2%d"\nnode = "r%d"\n' $n $n $n
  done
  # keepalived's sync ID defaults to its virtual_router_id.
  printf '%s\n' '[ipvs.sync]' 'id = 51' 'group = "224.0.0.82"' 'port = 8850'
} >"$SCRATCH/cluster.toml"
GLOBAL_DEFS=('  lvs_sync_daemon eth0 inst web port 8850 group 224.0.0.82')
MORE_INSTANCES=$(virtual_server $V6 2001:db8::21 2001:db8::22 2001:db8::23)

# runs HOST master|backup: true if that sync daemon runs.
runs() { on "$1" ipvsadm -L --daemon | grep -q "^$2 sync daemon .*syncid=51"; }
# outlive MASTER BACKUP: expects connections through MASTER to survive its power loss.
outlive() {
  local family
  start IPv4 on c probe tcp "$VIP:80" --every 40 --for 11
  start IPv6 on c probe tcp "[$V6]:80" --every 40 --for 11
  # The kernel syncs them within three seconds.
  sleep 5
  power-off "$1"
  wait_until 5 holds "$2" || give_up "$2 does not follow $1"
  for family in IPv4 IPv6; do
    collect $family
    expect_eq "the connection over $family, from $1 to $2" "$(value end "$LINE")" alive
  done
}

form-cluster --hosts d1,r1,r2,r3 "$SCRATCH/cluster.toml" || give_up "no cluster"
wait_until 20 holds d1 || give_up "d1 does not become master"
expect "d1 is fit" wait_until 60 sees_all_fit d1
# The first packet to each server waits for neighbour discovery.
for n in 1 2 3; do
  expect "request $n is answered over IPv6" wait_until 10 on c curl -sf -m 2 -o /dev/null "http://[$V6]/"
done
keepalived_joins 100 '  version 3' '  advert_int 0.2' '  virtual_ipaddress_excluded {' "    $V6/128" '  }'
expect "keepalived runs the backup sync daemon" wait_until 5 runs d2 backup
expect "d1 runs the master sync daemon" runs d1 master
outlive d1 d2

expect "keepalived runs the master sync daemon" wait_until 5 runs d2 master
power-on d1
add_v6_address d1
expect "d1 is a backup" wait_until 20 vrrp_is r1 backup
expect "d1 runs the backup sync daemon" wait_until 10 runs d1 backup
expect "d1 has its servers" wait_until 20 sends_to_all d1
outlive d2 d1
