#!/bin/bash
# With the directors' service interface in a VRF, every forwarding method serves both families and a
# virtual MAC works, while programs outside the VRF still cannot reach into it.
# lab: --cluster none --both-kernels
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"

INNER=10.0.1.100
SERVICE_ADDRESSES="\"$INNER\", \"$V6\""
ip link add inner type bridge mcast_snooping 0 && ip link set inner up
at_exit ip link del inner
for host in c d1 d2 r1; do
  number=$(address $host | cut -d. -f4)
  ip link add "$host-inner" type veth peer name eth1 netns $host && ip link set "$host-inner" master inner up
  if [[ $host = d? ]]; then
    on $host sh -c 'ip link add tenant type vrf table 42 && ip link set tenant up && ip link set eth1 master tenant'
    on $host sed -i '/^interface/d' /etc/lvs-agent/agent.toml
  fi
  on $host sysctl -qw net.ipv6.conf.eth1.{accept_dad=0,disable_ipv6=0}
  on $host sh -c "ip link set eth1 up && ip addr add 10.0.1.$number/24 dev eth1 && ip addr add 2001:db8::$number/64 dev eth1 nodad"
done
vips() { group "$@" | sed s/eth0/eth1/; }
rules() {
  vips $INNER $V6
  service http 'port = 80' "$@" 'check = { type = "http", interface = "eth1" }'
  printf '[[service.server]]\nname = "r1"\nnode = "r1"\naddress = "10.0.1.21"\n' && server6 r1
}
policy() { on d1 sh -c 'ip -4 rule; ip -6 rule'; }
before=$(policy)
vips $INNER $V6 >"$SCRATCH/vips.toml"
form-cluster "$SCRATCH/vips.toml" >/dev/null || give_up "no cluster"

answered() { on c curl -sf -m 0.5 -o /dev/null "http://$1/"; }
method() { # NAME LINE…
  applied "$1" < <(rules "${@:2}")
  expect "$1: no warning about the VRF" not grep -q "warning.*VRF" "$SCRATCH/last-output"
  for vip in $INNER "[$V6]"; do expect "$1: $vip is served" wait_until 3 answered "$vip"; done
}
method dr
expect "a program outside the VRF does not reach the server" not on d1 curl -s -m 0.5 http://10.0.1.21/
on d1 ip rule del priority 7450
is_back() { on d1 ip rule | grep -q ^7450:; }
expect "a deleted rule is restored" wait_until 3 is_back
method nat 'forward = "nat"'
method source_nat 'forward = "nat"' 'source_nat = true'
method tun 'forward = "tun"'

{ rules 'forward = "tun"' && printf '[[service.server]]\nname = "far"\naddress = "192.0.2.9"\nagentless = true\n'; } >"$SCRATCH/far.toml"
show_output on d1 lvs-agent plan "$SCRATCH/far.toml"
expect "plan warns of a server behind a router" grep -q "eth1 of d1 is in a VRF, but IPVS looks for the route to 192.0.2.9" "$SCRATCH/last-output"

applied "a virtual MAC" < <(
  vips $INNER && printf '[vip.vrrp]\nvrid = 9\ninterval = "200ms"\nvirtual_mac = true\n'
  service http 'port = 80' "addresses = [\"$INNER\"]" && printf '[[service.server]]\nname = "r1"\nnode = "r1"\naddress = "10.0.1.21"\n'
)
by_virtual_mac() { on c ip neigh flush all && answered $INNER && on c ip neigh show $INNER | grep -q 00:00:5e:00:01:09; }
expect "the service is reached at the virtual MAC" wait_until 10 by_virtual_mac
applied "no service" < <(vips $INNER)
expect_eq "policy rules at the end" "$(policy)" "$before"
