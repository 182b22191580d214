#!/bin/bash
# NAT responses return through the director in both families: with path MTU discovery, from wildcard
# UDP sockets, from containers, and to the server itself. Direct clients bypass the director.
# lab: --both-kernels --packages socat:socat,nft:nftables
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/router.sh"
. "$(dirname "$0")/../../lib/nat.sh"

router_setup
for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
# link NAMESPACE INTERFACE IPV4 IPV6
link() {
  ip netns exec "$1" sysctl -qw "net.ipv6.conf.$2.accept_dad=0" "net.ipv6.conf.$2.disable_ipv6=0"
  ip -n "$1" link set "$2" up && ip -n "$1" addr replace "$3/24" dev "$2" && ip -n "$1" addr add "$4/64" dev "$2" nodad
}
default_via() { ip -n "$1" route replace default via "$2" && ip -n "$1" route replace default via "$3"; }
link gw eth0 10.0.0.1 2001:db8::1 && link gw eth1 192.0.2.1 2001:db8:f::1 && link far eth0 192.0.2.2 2001:db8:f::2
ip netns exec gw sysctl -qw net.ipv6.conf.all.forwarding=1
default_via far 192.0.2.1 2001:db8:f::1
for host in d1 d2 r3; do default_via $host 10.0.0.1 2001:db8::1; done
# r1 has its default route on a second interface, and strict reverse-path filtering. r2 has no route
# to the client.
on r1 ip route del 192.0.2.0/24 && on r2 ip route del 192.0.2.0/24
ip -n gw link add eth2 type veth peer name eth1 netns r1
link gw eth2 10.9.0.1 2001:db8:9::1 && link r1 eth1 10.9.0.21 2001:db8:9::21 && default_via r1 10.9.0.1 2001:db8:9::1
on r1 sysctl -qw net.ipv4.conf.all.rp_filter=1
# Only the router knows that the path to the client is narrow.
ip -n gw route replace 192.0.2.0/24 dev eth1 mtu 1300 && ip -n gw route add 2001:db8:f::/64 dev eth1 metric 1 mtu lock 1300

head -c 60000 /dev/zero >"$SCRATCH/long"
serve() { ip netns exec "$1" socat "${@:2}" >/dev/null 2>&1 & }
for host in r1 r2 r3; do
  serve $host -U TCP6-LISTEN:8000,fork,reuseaddr "OPEN:$SCRATCH/long"
  serve $host UDP6-RECVFROM:5300,fork PIPE
  serve $host UDP6-RECVFROM:5301,fork "SYSTEM:read -r _; head -c 1400 /dev/zero"
done
{
  nat_group web 100
  nat_service tcp web 'port = [80, 8000, 8080]'
  nat_service udp web 'port = [5300, 5301, 8080]' 'protocol = "udp"'
} >"$SCRATCH/nat.toml"
nat_applied "$SCRATCH/nat.toml" || give_up "the servers are not in"
# A server takes a MAC address for a router's once it has known it for 15 s.
for family in 4 6; do ip netns exec far ping -q -c 1 -W 3 "$(address_in $family 23)" >/dev/null; done
start router_is_known sleep 15

# Round robin sends three connections to three servers.
downloaded() { for _ in 1 2 3; do ip netns exec far timeout 3 socat -u "TCP:$(at "$1" 100):$2" -; done | wc -c; }
echoed() { for _ in 1 2 3; do cat <<<"${4:-x}" | ip netns exec "$1" socat -t 0.2 - "UDP:$(at "$2" 100):$3"; done 2>/dev/null | wc -c; }
forget_mtus() { for host in "$@"; do ip -n "$host" route flush cache && ip -n "$host" -6 route flush cache; done; }
for family in 4 6; do
  expect_eq "IPv$family: bytes from three servers over the narrow path" "$(downloaded $family 8000)" 180000
  expect_eq "IPv$family: wildcard UDP echo to the LAN" "$(echoed c $family 5300)" 6
  expect_eq "IPv$family: wildcard UDP echo behind the router" "$(echoed far $family 5300)" 6
  # The first long datagram of each server is lost, and teaches it the MTU.
  forget_mtus r1 r2 r3 && echoed far $family 5301 >/dev/null
  expect_eq "IPv$family: bytes of three long datagrams" "$(echoed far $family 5301)" 4200
  for host in r1 r2; do
    expect_eq "IPv$family: failed requests of $host to its own VIP" "$(failures $host "http://$(at $family 100)/")" 0
  done
  expect_eq "IPv$family: bytes of three fragmented datagrams of r1 to its own VIP" "$(echoed r1 $family 5300 "$(printf %03999d 0)")" 12000
  expect_eq "IPv$family: failed requests of the standby director" "$(failures "$(other "$(holder)")" "http://$(at $family 100)/")" 0
done
expect "verify finds nothing" show_output on "$(holder)" lvs-agent verify
expect_eq "conntrack entries on a server without containers" "$(on r3 cat /proc/sys/net/netfilter/nf_conntrack_count)" 0

# Health checks and direct clients get their responses even if the directors forward nothing.
collect router_is_known
for host in d1 d2; do on $host nft 'add table inet wall; add chain inet wall forward { type filter hook forward priority 0; policy drop; }'; done
for family in 4 6; do for client in far c d1 d2; do
  expect_eq "IPv$family: failed direct requests of $client" "$(failures $client "http://$(at $family 23)/")" 0
done; done
for host in d1 d2; do on $host nft delete table inet wall; done

# Other programs' packets keep their marks and routes: on r1 they leave by eth1.
on r1 nft 'add table inet count; add chain inet count last { type filter hook postrouting priority 400; }'
for foreign in 0x1001 0x1bd01 0x2a1e01 0xca6c 0x80000 0xffffffff; do
  on r1 nft "add rule inet count last udp dport 9 meta mark $foreign oifname eth1 counter"
  for to in 192.0.2.2 '[2001:db8:f::2]'; do echo x | on r1 socat -u - "UDP-SENDTO:$to:9,setsockopt-int=1:36:$((foreign << 32 >> 32))"; done
done
expect_eq "foreign marks that stay untouched in both families" "$(on r1 nft list table inet count | grep -c 'packets 2 ')" 6

# Each server publishes port 8080 from a container, and uses marks as other programs do.
for host in r1 r2 r3; do
  ip netns add $host-box && ip -n $host link add box0 type bridge && ip -n $host link add box1 type veth peer name eth0 netns $host-box
  ip -n $host link set box1 master box0 up
  link $host box0 172.17.0.1 fd17::1 && link $host-box eth0 172.17.0.2 fd17::2 && default_via $host-box 172.17.0.1 fd17::1
  on $host sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1
  serve $host-box -U TCP6-LISTEN:81,fork,reuseaddr "OPEN:$SCRATCH/long"
  serve $host-box UDP6-RECVFROM:81,fork PIPE
  on $host nft -f - <<'NFT' || give_up "no DNAT on $host"
table inet host {
  chain publish { type nat hook prerouting priority -100; meta l4proto { tcp, udp } th dport 8080 dnat ip to 172.17.0.2:81; meta l4proto { tcp, udp } th dport 8080 dnat ip6 to [fd17::2]:81; }
  chain marks { type route hook output priority -150; tcp sport 80 meta mark set 0x85e02; }
  chain boxes { type filter hook prerouting priority 0; iifname box0 tcp sport 81 meta mark set 0x1003; }
  chain passing { type filter hook forward priority 0; iifname box0 tcp sport 81 meta mark != 0x1003 drop; }
  chain last { type filter hook postrouting priority 400; tcp sport 80 meta mark != 0x85e02 drop; udp sport 8080 meta mark != 0 drop; }
}
NFT
done
sleep 2
for family in 4 6; do
  expect_eq "IPv$family: bytes from three containers over the narrow path" "$(downloaded $family 8080)" 180000
  expect_eq "IPv$family: UDP echo of containers" "$(echoed c $family 8080)" 6
  expect_eq "IPv$family: failed requests beside foreign marks" "$(failures far "http://$(at $family 100)/")" 0
done

expect "nft can load its own listing" on r1 sh -c '{ echo flush ruleset; nft list ruleset; } | nft -f -'
serves_both() { [ "$(failures c "http://$(at 4 100)/")$(failures c "http://$(at 6 100)/")" = 00 ]; }
for damage in "nft flush ruleset" "nft flush chain ip lvs-agent-reply responses" "ip rule del priority 7400"; do
  # shellcheck disable=SC2086 # a command with its arguments
  on r1 $damage && sleep 0.6
  expect "the return path is back after '$damage'" serves_both
done
for _ in 1 2 3; do
  on r1 nft flush ruleset && sleep 0.03
  expect "a flushed table is back at once" grep -q lvs-agent-reply <(on r1 nft list tables)
  sleep 0.15
done

expect "r1 withdraws" show_output on r1 lvs-agent withdraw
expect_eq "the return path of r1" "$(return_path r1)" ""
expect_eq "rp_filter and fwmark_reflect of r1" "$(on r1 sysctl -n net.ipv4.conf.eth0.rp_filter net.ipv6.fwmark_reflect | xargs)" "0 0"

# A table that another process owns makes the kernel refuse the agent's, as one without nftables
# does.
{ echo 'add table ip lvs-agent-reply { flags owner; }' && sleep 60; } | on r1 nft -i >/dev/null &
stop-agent r1 && start-agent r1
expect "without nftables, r1 is in again" wait_until 20 all_in
expect "it routes by source port" wait_until 5 eval 'return_path r1 | grep -q "from 10.0.0.21 ipproto tcp sport 80 "'
expect "it serves" serves_both
expect "status reports the limit" wait_until 5 problem d1 "routed by source port"
