#!/bin/bash
# A director returns while keepalived with lvs_sync_daemon holds the VIP. It preempts only after the
# open connections have been synced, so a connection opened meanwhile survives.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"
. "$(dirname "$0")/../../lib/vrrp.sh"

{
  printf '%s\n' '[vip.vrrp]' 'vrid = 51' 'interval = "200ms"' 'priorities = { d1 = 200 }' >"$SCRATCH/vrrp"
  sed "/^interface = /r $SCRATCH/vrrp" "$(dirname "$0")/../../cluster.toml"
  # keepalived's sync ID defaults to its virtual_router_id.
  printf '%s\n' '' '[ipvs.sync]' 'id = 51'
} >"$SCRATCH/cluster.toml"
GLOBAL_DEFS=('  lvs_sync_daemon eth0 inst web')
# The agent's settings. By default the kernel syncs a connection only every 50 packets.
on d2 sysctl -qw net.ipv4.vs.sync_threshold="3 0" net.ipv4.vs.sync_refresh_period=30

form-cluster --hosts d1,r1,r2,r3 "$SCRATCH/cluster.toml" || give_up "no cluster"
wait_until 20 holds d1 || give_up "d1 does not become master"
keepalived_joins 100 '  version 3' '  advert_int 0.2'
power-off d1
wait_until 5 holds d2 || give_up "keepalived does not follow d1"
start live on c probe tcp "$VIP:80" --connections 1 --every 1000 --for 90
# The kernel syncs it within three seconds, and again after 30.
sleep 4

# knows: true if d1's kernel has the client's connection.
knows() { on d1 ipvsadm -Lnc | grep -q " 10\.0\.0\.10:[0-9]* *$VIP:80 "; }
now_ms begun
power-on d1
POLL=0.25 expect "d1 reports that it lacks the open connections" wait_until 20 fitness_is r1 "d1 500 open connections are not synced yet"
expect "they are not in its kernel" not knows
POLL=1 expect "the connection is synced to d1" wait_until 40 knows
expect "keepalived has the VIP until then" holds d2
POLL=0.25 expect "d1 takes the VIP back" wait_until 20 holds d1
now_ms back
# It listens for 33 s, and is fit 5 s later.
expect_ge back_after_ms $((back - begun)) 38000
sleep 2
expect "the client has spoken until here" end live
collect live
expect_eq "surviving connections" "$(value alive "$LINE")" 1
figure stall_ms "$(value stall_ms "$LINE")"
