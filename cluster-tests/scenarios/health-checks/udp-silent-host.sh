#!/bin/bash
# An agentless server whose UDP check expects no reply loses power. It leaves the rotation and stays
# out, whether the timeout is shorter or longer than the three seconds after which ARP gives up.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"

service() { # PORT INTERVAL TIMEOUT
  printf '[[service]]\nname = "u%s"\nvip = "web"\nprotocol = "udp"\nport = %s\n' "$1" "$1"
  printf 'check = { type = "udp", steps = [{ send = "x" }], interval = "%s", timeout = "%s", rise = 1, in_path = false }\n' "$2" "$3"
  printf '[[service.server]]\nname = "%s"\naddress = "%s"\nagentless = true\n' r2 "$(address r2)" r3 "$(address r3)"
}
{
  printf '[[vip]]\nname = "web"\ninterface = "eth0"\naddresses = ["%s"]\n' "$VIP"
  service 514 1s 500ms
  service 515 5s 4s
} >"$SCRATCH/rules.toml"
for host in r2 r3; do
  start "sink-$host" on $host perl -MIO::Socket::INET -e '@open = map { IO::Socket::INET->new(LocalPort => $_, Proto => "udp") or die } 514, 515; sleep'
done
# By default an ARP entry stays valid for up to 45 s.
for host in d1 d2 r1; do on $host sysctl -qw net.ipv4.neigh.eth0.{base_reachable_time_ms=2000,delay_first_probe_time=1}; done
form-cluster --hosts d1,d2,r1 "$SCRATCH/rules.toml" || give_up "no cluster"

in_rotation() { status d1 '[.services[].servers[] | select(.state == "in") | .name] | join(" ")'; }
rotation_is() { [ "$(in_rotation)" = "$1" ]; }
expect "both servers are in both services" wait_until 15 rotation_is "r2 r3 r2 r3"
power-off r3
expect "r3 leaves both services" wait_until 30 rotation_is "r2 r2"
expect "it stays out" not wait_until 12 not rotation_is "r2 r2"
end sink-r2
