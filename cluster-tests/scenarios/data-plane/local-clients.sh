#!/bin/bash
# A program on either director reaches the cluster's services at the VIP, by direct routing, tunnels
# and both families, also across a rule change and after the VIP has moved.
# lab: --both-kernels --packages nft:nftables,socat:socat
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"

for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
for host in d1 d2; do on $host sysctl -qw net.ipv4.conf.all.rp_filter=1; done
rules() {
  group "$VIP" $V6
  service http 'port = [7, 80]' "$@" && server r1 && server r2 && server6 r1 && server6 r2
  service datagrams 'port = 5300' 'protocol = "udp"' "addresses = [\"$VIP\"]" && server r3
}
reaches() { # WHEN
  local host vip
  for host in d1 d2; do for vip in "$VIP" "[$V6]"; do
    expect_eq "$1: failed requests of $host to $VIP" "$(value failed "$(on $host probe http "http://$vip/" --every 20 --for 0.2 --timeout 300)")" 0
  done; done
}
# from_port HOST PORT [OPTION…]: one request from a fixed port.
from_port() { on "$1" curl -sf -m 1 -o /dev/null --local-port "${@:2}" "http://$VIP/"; }

expect "the cluster serves at first" wait_until 20 serves
active=$(holder)
applied dr < <(rules)
reaches dr
on r3 socat "UDP4-RECVFROM:5300,bind=$VIP,fork" PIPE >/dev/null 2>&1 &
sleep 0.2
expect_eq "a datagram is answered" "$( (echo hello && sleep 0.1) | on "$active" socat -t 0.1 - "UDP4:$VIP:5300")" hello
expect_eq "accept_local" "$(on "$active" sysctl -n net.ipv4.conf.{all,eth0}.accept_local | xargs)" "0 0"
expect "nft lists the table" show_output on "$active" nft list table ip "lvs-agent-local-$(address "$active")"

start echo on "$active" probe tcp "$VIP:7" --every 50 --for 60
sleep 0.3
applied "one more service" < <(rules && service more 'port = 81' && server r1 && server6 r1)
expect "the connection was open until here" end echo
collect echo
expect_eq "an open connection after a rule change" "$(value end "$LINE")" alive

expect "a request from a fixed port" from_port "$active" 20001
expect "the VIP moves" show_output on d1 lvs-agent switchover web --wait
sleep 2
expect "the former holder uses that port again" from_port "$active" 20001
reaches "after the move"

applied tun < <(rules 'forward = "tun"')
reaches tun
head -c 30000 /dev/zero >"$SCRATCH/upload"
expect_eq "tun: bytes that are echoed" "$(on "$(holder)" timeout 3 socat -t 1 - "TCP:$VIP:7,shut-none" <"$SCRATCH/upload" | wc -c)" 30000
applied "no service" < <(group "$VIP" $V6)
expect_eq "tables that are left" "$(on "$active" nft list tables | grep -c lvs-agent-local)" 0
