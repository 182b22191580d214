#!/bin/bash
# The active director changes its MAC address and later returns to the first, as a bond does. It
# announces the VIPs, and NAT clients behind a router keep their connections in both families.
# lab: --packages nft:nftables
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/router.sh"
. "$(dirname "$0")/../../lib/nat.sh"

router_setup
for host in d1 d2 r1 r2 r3; do add_v6_address $host && on $host ip route add 2001:db8:f::/64 via 2001:db8::1; done
for link in "gw eth0 2001:db8::1" "gw eth1 2001:db8:f::1" "far eth0 2001:db8:f::2"; do
  read -r host interface address <<<"$link"
  ip netns exec "$host" sysctl -qw "net.ipv6.conf.$interface."{accept_dad,disable_ipv6}=0
  ip -n "$host" addr add "$address/64" dev "$interface" nodad
done
ip netns exec gw sysctl -qw net.ipv6.conf.all.forwarding=1
ip -n far route add default via 2001:db8:f::1
{ nat_group web 100 && nat_service http web 'port = 80'; } >"$SCRATCH/nat.toml"
nat_applied "$SCRATCH/nat.toml" || give_up "the servers are not in"
active=$(holder) first=$(on "$(holder)" cat /sys/class/net/eth0/address)
# knows_mac MAC: r1 takes it for a director's.
knows_mac() { on r1 nft list chain ip lvs-agent-reply request | grep -q "$1"; }
wait_until 10 knows_mac "$first" || give_up "r1 does not know the director"
for family in 4 6; do failures far "http://$(at $family 100)/" >/dev/null; done

for mac in 02:00:0a:00:01:01 "$first"; do
  for family in 4 6; do
    start open$family ip netns exec far probe tcp "$(at $family 100):80" --connections 6 --every 50 --timeout 2000 --for 2
    start new$family ip netns exec far probe http "http://$(at $family 100)/" --every 50 --timeout 900 --for 2
  done
  sleep 0.51
  on "$active" ip link set eth0 address "$mac"
  for family in 4 6; do
    collect open$family
    expect_eq "IPv$family, $mac: connections that survive" "$(value alive "$LINE")" 6
    collect new$family
    expect_eq "IPv$family, $mac: failed requests" "$(value failed "$LINE")" 0
  done
  expect "r1 learns $mac" wait_until 10 knows_mac "$mac"
  for family in 4 6; do expect_eq "IPv$family: failed requests afterwards" "$(failures far "http://$(at $family 100)/")" 0; done
done

# On a quiet network the director asks its neighbours for a sign of life.
on "$active" ip link set eth0 address 02:00:0a:00:01:02
on r1 nft "add table arp seen; add chain arp seen in { type filter hook input priority 0; }
  add rule arp seen in arp saddr ether $first counter"
sleep 4
expect_eq "ARP frames with the former address" "$(on r1 nft list table arp seen | grep -o 'packets [0-9]*')" "packets 0"
expect "the VIP has not moved" holds "$active"
