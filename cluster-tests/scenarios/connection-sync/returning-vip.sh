#!/bin/bash
# A VIP returns to a director that still has a closed source NAT entry, and the client has reused
# that port meanwhile. Its connection is reset at once, by IPv4 and IPv6, with and without sync.
# lab: --both-kernels
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"

for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
on c sysctl -qw net.ipv4.tcp_max_tw_buckets=0
move() { on d1 lvs-agent switchover web --to "$1" --wait >/dev/null || give_up "the VIP does not move to $1"; }

port=20000
for sync in '' 'ipvs.sync.id = 1'; do
  applied "source NAT" < <(echo "$sync" && group "$VIP" $V6 && service web 'port = 80' 'forward = "nat"' 'source_nat = true' && server r1 && server6 r1)
  first=$(holder)
  for vip in "$VIP" "[$V6]"; do
    port=$((port + 1))
    on c sysctl -qw net.ipv4.ip_local_port_range="$port $port"
    expect "$vip $sync: a request is served" on c curl -sf -m 2 -o /dev/null "http://$vip/"
    move "$(other "$first")"
    sleep 1
    start reused on c probe tcp "$vip:80" --every 50 --timeout 3000 --for 8
    sleep 1
    move "$first"
    collect reused
    expect_eq "$vip $sync: the end of the connection" "$(value end "$LINE")" reset
    expect "$vip $sync: the port can be used again" on c curl -sf -m 2 -o /dev/null "http://$vip/"
  done
done
