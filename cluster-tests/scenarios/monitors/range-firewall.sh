#!/bin/bash
# The holder's firewall loses a port of a range or a mark, which no probe tries. `health` warns
# once its clients fail, and stays OK beside closed ports that nobody has used.
# lab: --packages nft:nftables
. "$(dirname "$0")/../lib.sh"
. "$(dirname "$0")/../lib/services.sh"

SERVICE_ADDRESSES="\"$VIP\""
CHECK='check = { type = "tcp", port = 80 }'
is_ok() { on r1 lvs-agent health >/dev/null; }
# wall RULES: a chain that drops by default, on the holder.
wall() {
  on "$active" nft "table inet wall { chain input { type filter hook input priority 0; policy drop
    iif lo accept; meta l4proto icmp accept; ip saddr 10.0.0.11-10.0.0.23 accept; $1; }; }"
}
# loses_port_80 NAME LINE…: the service's clients use port 80.
loses_port_80() {
  applied "$1" < <(group "$VIP" && service "$@" "$CHECK" && server r1 && server r2)
  POLL=1 wait_until 30 is_ok && wait_until 5 serves_client || give_up "$1 is not healthy: $(problems d1)"
  active=$(holder)
  start clients on c probe http "http://$VIP/" --every 200 --timeout 500 --for 120
  wall 'tcp dport 80 accept'
  sleep 13
  expect "$1: health is OK while the port in use is open" is_ok
  on "$active" nft delete table inet wall
  wall 'tcp dport 81 accept'
  POLL=1 expect "$1: a warning names the port" wait_until 20 problem r1 "VIP web fails for its recent clients: .* on $active drops TCP port 80"
  on "$active" nft delete table inet wall
  POLL=1 expect "$1: it ends with the firewall" wait_until 8 is_ok
  end clients
}

loses_port_80 range 'port = "80-90"' 'persistence = {}'
loses_port_80 translated 'port = "80-90"' 'persistence = {}' 'forward = "nat"' 'source_nat = true'
for host in d1 d2; do
  on $host nft "table ip marks { chain in { type filter hook prerouting priority mangle; ip daddr $VIP tcp dport { 80, 443 } meta mark set 1; }; }"
done
loses_port_80 marked 'mark = 1' 'persistence = {}'
