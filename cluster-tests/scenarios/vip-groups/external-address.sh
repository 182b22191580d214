#!/bin/bash
# A single director serves its own address, one that another program manages and a firewall mark. It
# adds and removes no address, and is healthy without any other node.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"

for host in r1 r2; do
  on $host sysctl -qw net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.arp_announce=2
  on $host ip addr add "$VIP/32" dev lo
done
# Two local servers, each of which answers with its port.
for port in 8080 8081; do
  on d1 perl -MIO::Socket::INET -e '$SIG{PIPE} = "IGNORE"; $s = IO::Socket::INET->new(LocalPort => $ARGV[0], Listen => 9, ReuseAddr => 1);
    while ($c = $s->accept) { <$c>; print $c "HTTP/1.0 200 OK\r\n\r\n$ARGV[0]\n"; close $c }' $port &
done
cat >"$SCRATCH/cluster.toml" <<FILE
[[vip]]
name = "outside"
mode = "external"
addresses = ["$VIP", "10.0.0.11"]
[[vip]]
name = "marks"
mode = "external"
addresses = []

[[service]]
name = "http"
vip = "outside"
addresses = ["$VIP"]
port = 80
check = { type = "http" }
server = [{ name = "r1", address = "10.0.0.21", agentless = true }, { name = "r2", address = "10.0.0.22", agentless = true }]
[[service]]
name = "local"
vip = "outside"
addresses = ["10.0.0.11"]
port = 8082
scheduler = "rr"
forward = "nat"
check = { type = "tcp", fall = 12 }
server = [{ name = "a", address = "10.0.0.11:8080", agentless = true }, { name = "b", address = "10.0.0.11:8081", agentless = true }]
[[service]]
name = "marked"
vip = "marks"
mark = 7
server = [{ name = "r1", address = "10.0.0.21", agentless = true }]
FILE
addresses() { on d1 ip -o -4 addr | awk '{ print $2, $4 }' | paste -sd,; }
before=$(addresses)
# form-cluster would wait for the VIPs to appear.
printf '%s\n' '[[vip]]' 'name = "none"' 'addresses = []' >"$SCRATCH/empty.toml"
form-cluster --hosts d1 "$SCRATCH/empty.toml" || give_up "no cluster"
on d1 nft 'add table ip marks; add chain ip marks pre { type filter hook prerouting priority mangle; };
  add rule ip marks pre ip daddr 10.0.0.102 meta mark set 7'
expect "the file is applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/cluster.toml"
has_servers() { [ "$(on d1 ipvsadm -Sn | grep -c '^-a')" = 5 ]; }
expect "all servers are in the table" wait_until 20 has_servers
show_output on d1 ipvsadm -Sn
expect "the mark has a service" grep -q -- '^-a -f 7 -r 10.0.0.21:0 ' "$SCRATCH/last-output"
expect_eq "the director's addresses" "$(addresses)" "$before"
ports=$(for _ in 1 2 3 4; do on c curl -s -m 1 http://10.0.0.11:8082/; done | sort -u | paste -sd,)
expect_eq "the servers at the director's own address" "$ports" 8080,8081
expect "the plan has no warning" show_output on d1 lvs-agent plan --strict "$SCRATCH/cluster.toml"

on d1 ip addr add "$VIP/24" dev eth0
before=$(addresses)
expect "clients are served once the address is there" wait_until 5 serves_client
crash-web r1
expect "a failed server leaves" wait_until 10 not sends_to d1 r1
start-web r1
expect "it returns" wait_until 20 sends_to d1 r1
sleep 5
show_output on d1 lvs-agent status
expect "the director is healthy" show_output on d1 lvs-agent health
expect "verify finds nothing" show_output on d1 lvs-agent verify
expect "explain describes the group" show_output on d1 lvs-agent explain outside
refused "a switchover" 'external' on d1 lvs-agent switchover outside
stop-agent d1
expect "the stopped agent leaves the service" serves_client
start-agent d1
wait_until 10 answers d1
sleep 3
expect_eq "the addresses after a restart" "$(addresses)" "$before"

# A single director can hold an ordinary VIP too.
printf '%s\n' '[[vip]]' 'name = "own"' 'addresses = ["10.0.0.101"]' 'interface = "eth0"' >>"$SCRATCH/cluster.toml"
expect "a leased group is applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/cluster.toml"
has_own() { addresses | grep -q 10.0.0.101/32; }
expect "the director holds it" wait_until 10 has_own
expect "it is still healthy" wait_until 10 on d1 lvs-agent health
