#!/bin/bash
# A director with IPv6 NAT keeps and learns routes from router advertisements on every interface,
# also on one that appears later, and not where accept_ra is 0.
# lab: --both-kernels --packages socat:socat
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"

for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
ip netns add router
at_exit ip netns del router
# uplink NAME: an interface of d1 with a router at its other end.
uplink() {
  ip -n d1 link add "$1" type veth peer name "$1" netns router
  for host in d1 router; do
    ip netns exec $host sysctl -qw net.ipv6.conf."$1".{accept_dad=0,disable_ipv6=0} && ip -n $host link set "$1" up
  done
  sleep 1.2
}
# advertise NAME…: RFC 4861 §4.2, with a router lifetime of 600 s. Option 41:18 is the multicast hop
# limit.
advertise() {
  for name in "$@"; do
    printf '\206\0\0\0\0\0\2\130\0\0\0\0\0\0\0\0' |
      ip netns exec router socat -u - "IP6-SENDTO:[ff02::1]:58,so-bindtodevice=$name,setsockopt-int=41:18:255"
  done
  sleep 0.2
}
learned() { on d1 ip -6 route show default proto ra | grep -o 'dev [a-z]*' | cut -c5- | sort | xargs; }

expect "the cluster serves at first" wait_until 20 serves
uplink early && uplink deaf
on d1 sysctl -qw net.ipv6.conf.deaf.accept_ra=0
advertise early deaf
expect_eq "routes before NAT" "$(learned)" early

applied NAT < <(group "$VIP" $V6 && service http 'port = 80' 'forward = "nat"' && server r1 && server6 r1)
expect "NAT serves" on c curl -sf -m 1 -o /dev/null "http://[$V6]/"
expect_eq "routes with NAT, before the next advertisement" "$(learned)" early
uplink late
on d1 ip -6 route flush default
advertise early deaf late
expect_eq "routes that are learned with NAT" "$(learned)" "early late"

on d1 sysctl -qw net.ipv6.conf.all.forwarding=0
forwards() { [ "$(on d1 sysctl -n net.ipv6.conf.all.forwarding)" = 1 ]; }
expect "forwarding is restored after a manual change" wait_until 3 forwards
expect_eq "routes after that" "$(learned)" "early late"

applied "no NAT" < <(group "$VIP" $V6)
expect "forwarding is off again" not forwards
expect_eq "routes after NAT" "$(learned)" "early late"
expect_eq "accept_ra after NAT" "$(on d1 sysctl -n net.ipv6.conf.{default,early,deaf,late}.accept_ra | xargs)" "1 1 0 1"
