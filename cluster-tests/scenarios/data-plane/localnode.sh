#!/bin/bash
# Two nodes are both director and real server. Both serve clients by direct routing, NAT and tunnel,
# over IPv4 and IPv6, also while the VIPs move back and forth.
# lab: --cluster none -- three forwarding methods, with two switchovers each
. "$(dirname "$0")/../../lib.sh"

V6=2001:db8::100
# The checkers need IPv6 to reach the servers.
for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
for host in d1 d2; do set_roles $host 'director", "real-server'; done
form-cluster "$(dirname "$0")/../../cluster.toml" || give_up "no cluster"
for host in d1 d2; do start web-$host on $host web $host 80; done

# service METHOD PORT NAME ADDRESS: prints a service without its servers.
service() {
  printf '[[service]]\nname = "%s"\nvip = "web"\naddresses = ["%s"]\nport = %d\nscheduler = "rr"\nforward = "%s"\n' "$3" "$4" "$2" "$1"
  printf '[service.check]\ntype = "http"\npath = "/"\ninterval = "500ms"\n'
}
# file METHOD PORT
file() {
  local host own_port=""
  [ "$1" != nat ] || own_port="port = 80"
  printf '[[vip]]\nname = "web"\naddresses = ["%s", "%s"]\ninterface = "eth0"\n' "$VIP" $V6
  service "$@" http "$VIP"
  for host in d1 d2; do printf '[[service.server]]\nname = "%s"\naddress = "%s"\n%s\n' $host "$(address $host)" "$own_port"; done
  service "$@" http-v6 $V6
  for host in d1 d2; do printf '[[service.server]]\nname = "%s"\naddress = "2001:db8::1%d"\nnode = "%s"\n%s\n' $host ${host#d} $host "$own_port"; done
}
# forwards METHOD: true if the holder forwards both VIPs to both nodes, including itself.
forwards() {
  [ "$(on "$(holder)" ipvsadm -Ln | awk -v method="$1" '$1 == "->" && $2 ~ /^(10[.]0[.]0[.]|.2001:db8::)1[12]]?:/ && $3 == method && $4 > 0' | wc -l)" = 4 ] &&
    [ "$(status "$(holder)" '[.services[].servers[] | select(.state == "in")] | length')" = 4 ]
}
has_none() { [ -z "$(on "$1" ipvsadm -Sn)" ]; }
# probes PORT SECONDS: requests to both VIPs.
probes() {
  start IPv4 on c probe http "http://$VIP:$1/" --every 10 --for "$2"
  start IPv6 on c probe http "http://[$V6]:$1/" --every 10 --for "$2"
}
# answered NAME METHOD PORT: sends 200 requests to each VIP. None fails, and each node answers half.
answered() {
  local family node
  expect "$1: $(holder) forwards to itself and the other" wait_until 20 forwards "$2"
  # Both have the VIP on lo, so the standby must not forward, or packets would loop.
  if [ "$2" != Masq ]; then expect "$1: the other forwards nothing" wait_until 5 has_none "$(other "$(holder)")"; fi
  probe_shares IPv4 "http://$VIP:$3/" --every 10 --for 2
  probe_shares IPv6 "http://[$V6]:$3/" --every 10 --for 2
  for family in IPv4 IPv6; do
    collect $family
    expect_eq "$1, $family: failed requests" "$(value failed "$LINE")" 0
    for node in d1 d2; do expect_ge "$1, $family: requests of $node" "$(requests $node "$LINE")" 90; done
  done
}
# moves NAME METHOD PORT: switches over to the other node under traffic.
moves() {
  local to family
  to=$(other "$(holder)")
  probes "$3" 4
  sleep 1
  expect "$1: the VIPs move to $to" show_output on d1 lvs-agent switchover web --to "$to" --wait
  for family in IPv4 IPv6; do
    collect $family
    expect_le "$1, $family: outage (ms)" "$(value outage_ms "$LINE")" 1100
  done
  expect "$1: $to holds them" holds "$to"
  answered "$1, from $to" "$2" "$3"
}
# by METHOD NAME-IN-KERNEL PORT
by() {
  file "$1" "$3" >"$SCRATCH/$1.toml"
  expect "$1 is applied" show_output on d1 lvs-agent apply --prune --wait "$SCRATCH/$1.toml"
  answered "$1" "$2" "$3"
  moves "$1" "$2" "$3"
  moves "$1, back" "$2" "$3"
}
by dr Route 80
by nat Masq 8080
by tun Tunnel 80

# One node loses power. The other holds the VIP and serves alone.
lost=$(holder) alone=$(other "$(holder)")
power-off "$lost"
alone_answers() { [ "$(for at in "$VIP" "[$V6]" "$VIP" "[$V6]"; do on c curl -s -m 0.3 "http://$at/"; done | sort | uniq -c | awk '{ print $1, $2 }')" = "4 $alone" ]; }
expect "$alone answers alone" wait_until 10 alone_answers
