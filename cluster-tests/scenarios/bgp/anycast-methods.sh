#!/bin/bash
# Anycast works over IPv4 and IPv6, with direct routing, tunnels and source NAT. An ICMP error about
# packet size reaches the right server through a director that has never seen the connection.
# lab: --ci --cluster none --packages bird:bird2,nft:nftables -- six services on five agents and three routing daemons
. "$(dirname "$0")/../../lib.sh"
DIRECTORS="d1 d2"
. "$(dirname "$0")/../../lib/bgp.sh"

declare -A METHOD=([1]='forward = "dr"' [2]='forward = "tun"' [3]=$'forward = "nat"\nsource_nat = true')
vip() { if [ "$1" = 4 ]; then echo "198.51.100.$2"; else echo "2001:db8:100::$2"; fi; }
in_url() { if [[ $1 = *:* ]]; then echo "[$1]"; else echo "$1"; fi; }

bgp_network ipv6
bgp_cluster d1 d2
apply < <(
  bgp_group anycast 198.51.100.1-198.51.100.3 2001:db8:100::{1,2,3}
  for n in 1 2 3; do
    bgp_service "v4-$n" "addresses = [\"$(vip 4 $n)\"]" 'port = 80' "${METHOD[$n]}"
    PREFIX=2001:db8::2 bgp_service "v6-$n" "addresses = [\"$(vip 6 $n)\"]" 'port = 80' "${METHOD[$n]}"
  done
)
for family in 4 6; do
  for n in 1 2 3; do
    target=$(vip $family $n)
    expect_routes "both announce $target" 20 "d1 d2" "$target"
    start requests far probe http "http://$(in_url "$target")/" --every 10 --for 0.5
    collect requests
    expect_eq "failed requests to $target" "$(value failed "$LINE")" 0
    expect_eq "servers behind $target" "$(value servers "$LINE" | tr ',' '\n' | wc -l)" 3
  done
done
all_fit
expect "verify finds nothing" show_output on d1 lvs-agent verify

echo "== IPv6 connections survive a change of director"
load 100 "[$(vip 6 2)]"
expect "maintenance begins" show_output on d1 lvs-agent maintenance on d2
refused "maintenance of the last director" 'only director that announces' on d1 lvs-agent maintenance on d1
unharmed "IPv6"
on d1 lvs-agent maintenance off d2 --wait

echo "== A director probes each method through itself"
# Silence counts only after an answer.
sleep 3
on d2 nft 'add table inet fw; add chain inet fw input { type filter hook input priority 0; }; add rule inet fw input ip daddr 198.51.100.3 drop'
on d1 nft 'add table inet fw; add chain inet fw input { type filter hook input priority 0; }; add rule inet fw input ip6 daddr 2001:db8:100::2 drop'
expect "both faults are found" wait_until 8 fitness_is r1 "d1 300 service v6-2 fails through this director; d2 300 service v4-3 fails through this director"
less_fit r1
expect_routes "equally degraded directors both announce" 2 "d1 d2"
for host in d1 d2; do on $host nft delete table inet fw; done

echo "== TCP goes through d1, ICMP through d2, and the client's link is narrow"
gw ip route add 192.0.2.2 dev eth1 mtu lock 1280 && gw ip route add 2001:db8:2::2 dev eth1 mtu lock 1280
gw ip rule add to 198.51.100.0/24 lookup 2 && gw ip rule add to 198.51.100.0/24 ipproto tcp lookup 1
gw ip -6 rule add to 2001:db8:100::/64 lookup 2 && gw ip -6 rule add to 2001:db8:100::/64 ipproto tcp lookup 1
for n in 1 2; do gw ip route add default via "10.0.0.1$n" table $n && gw ip -6 route add default via "2001:db8::1$n" table $n; done
# echoed ADDRESS: true if 20,000 bytes come back.
echoed() { [ "$(far timeout 2 bash -c "exec 3<>/dev/tcp/$1/80 && head -c 20000 /dev/zero >&3 && head -c 20000 <&3" | wc -c)" = 20000 ]; }
# echoed_anew ADDRESS: the same, six times, by servers that do not know the path's MTU.
echoed_anew() {
  local host
  for _ in 1 2 3 4 5 6; do
    for host in $SERVERS; do on "$host" sh -c 'ip route flush cache; ip -6 route flush cache'; done
    echoed "$1" || return
  done
}
for target in 198.51.100.{1,2} 2001:db8:100::{1,2}; do expect "large responses from $target arrive" echoed_anew "$target"; done
gw ip route replace blackhole default table 2
expect "they do depend on ICMP through d2" not echoed_anew 198.51.100.1
