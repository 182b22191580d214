#!/bin/bash
# The clients of a port no longer reach IPVS, for a reason that neither probes nor the agent's
# reading of nftables can find. `health` warns, also if the connection table is too large to read.
# lab: --packages nft:nftables,iptables-legacy:iptables -- a busy VIP has to fill the connection table
. "$(dirname "$0")/../lib.sh"
. "$(dirname "$0")/../lib/services.sh"

SERVICE_ADDRESSES="\"$VIP\""
is_ok() { on r1 lvs-agent health >/dev/null; }
is_warned() { problem r1 "service shop has lost its clients on $VIP:80: their packets arrive at $active"; }
mark() {
  for host in d1 d2; do
    on $host nft "add table ip marks; delete table ip marks; table ip marks { chain in {
      type filter hook prerouting priority mangle; ip daddr $VIP tcp dport { $1 } meta mark set 1; }; }"
  done
}
# serve LINE…: the service, once a sample has seen its clients.
serve() {
  applied shop < <(group "$VIP" && service shop "$@" 'check = { type = "tcp", port = 80 }' && server r1 && server r2)
  POLL=1 wait_until 30 is_ok && wait_until 5 serves_client || give_up "the service is not healthy: $(problems d1)"
  active=$(holder)
  start clients on c probe http "http://$VIP/" --every 100 --timeout 500 --for 200
  sleep 12
}
legacy() { on "$active" iptables-legacy "$1" INPUT -s "$2" -p tcp --dport 80 -j DROP; }

echo "== A mark's rule loses one of its ports"
mark '80, 443'
serve 'mark = 1'
mark 443
POLL=1 expect "a warning names the port" wait_until 35 is_warned
mark '80, 443'
POLL=1 expect "it ends with the repair" wait_until 6 is_ok
end clients

echo "== iptables-legacy shuts out a stranger, while the client rests"
serve 'port = 80'
end clients
on c ip address add 10.0.0.66/24 dev eth0
legacy -A 10.0.0.66
for _ in $(seq 40); do on c curl -s -m 0.9 --interface 10.0.0.66 "http://$VIP/"; done
expect "health is OK" show_output on r1 lvs-agent health

echo "== It shuts out the client too"
legacy -A 10.0.0.10
start clients on c probe http "http://$VIP/" --every 100 --timeout 500 --for 200
POLL=1 expect "a warning names the port" wait_until 12 is_warned
legacy -D 10.0.0.10
POLL=1 expect "it ends with the repair" wait_until 6 is_ok

echo "== The same with a large table"
on c perl -MIO::Socket::INET -e 'IO::Socket::INET->new(PeerAddr => "$ARGV[0]:80", LocalPort => $_) or die $! for 10001 .. 19000' "$VIP"
is_large() { [ "$(on "$active" wc -l /proc/net/ip_vs_conn | awk '{ print $1 }')" -gt 8192 ]; }
sleep 15
expect "health is OK while the client is served" is_ok
legacy -A 10.0.0.10
POLL=1 expect "a warning names the port" wait_until 45 is_warned
expect "the table was larger than a sample" is_large
legacy -D 10.0.0.10
POLL=1 expect "it ends with the repair" wait_until 12 is_ok
end clients

echo "== A quiet VIP is shut out, beside a busy one on the same port"
BUSY=10.0.0.101
applied two < <(group "$VIP" $BUSY && service shop 'port = 80' && server r1 && server r2 &&
  service busy 'port = 80' "addresses = [\"$BUSY\"]" && server r1 && server r2)
start clients on c probe http "http://$VIP/" --every 100 --timeout 500 --for 200
start busy on c probe http "http://$BUSY/" --every 4 --for 200
sleep 30
expect "health is OK while both are served" is_ok
on "$active" iptables-legacy -A INPUT -s 10.0.0.10 -d "$VIP" -j DROP
POLL=1 expect "a warning names the port" wait_until 35 is_warned
expect "the table was larger than a sample" is_large
end clients busy
