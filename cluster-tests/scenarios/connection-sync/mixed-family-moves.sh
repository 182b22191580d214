#!/bin/bash
# A switchover keeps a service's connections while another tunnels an IPv6 VIP to IPv4 servers.
# lab: --both-kernels
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"
. "$(dirname "$0")/../../lib/open.sh"

for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
applied "both services" < <(
  group "$VIP" $V6
  service plain 'port = 7' "addresses = [\"$VIP\"]" && server r1 && server r2
  service mixed 'port = 80' "addresses = [\"$V6\"]" 'forward = "tun"' && server r3
)
next=$(other "$(holder)")
wait_until 30 could_take "$next" || give_up "$next is not ready"
opened "$VIP:7"
expect "the VIP moves" on d1 lvs-agent switchover web
survived switchover 300
expect "the tunnel serves" on c curl -sf -m 1 -o /dev/null "http://[$V6]/"
expect_eq "sync daemons afterwards" "$(on "$next" ipvsadm -L --daemon)" ""
