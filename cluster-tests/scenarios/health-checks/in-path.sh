#!/bin/bash
# An agentless server that lacks the VIP, or filters packets for it, is out of rotation within 1.5 s
# although its own address responds. `explain` gives the reason, and the server returns once
# repaired. Covers TCP, UDP, IPv6, and IPIP, GRE and GUE tunnels. A server without a NAT return path
# stays in rotation, and `status` names it.
# lab: --cluster none -- it breaks the VIP on the servers in many ways in turn
. "$(dirname "$0")/../../lib.sh"

V6=2001:db8::100
for host in d1 d2 r1 r2 r3; do add_v6_address $host; done
group() { printf '[[vip]]\nname = "web"\naddresses = [%s]\ninterface = "eth0"\n' "$1"; }
# service NAME NETWORK KEYS [CHECK-KEYS]: a service on the agentless servers r1 to r3, whose
# addresses start with NETWORK.
service() {
  printf '[[service]]\nname = "%s"\nvip = "web"\nport = 80\nscheduler = "rr"\n%b\n' "$1" "$3"
  printf '[service.check]\ntype = "http"\n%s\n' "${4:-}"
  for n in 1 2 3; do printf '[[service.server]]\nname = "r%d"\naddress = "%s%d"\nagentless = true\n' $n "$2" $n; done
}
rules() { group "\"$VIP\"" && service "$1" 10.0.0.2 "${@:2}"; }
rules http 'forward = "dr"' >"$SCRATCH/dr.toml"
# Use new services, because flap damping delays the return of a server that fails again.
{
  group "\"$VIP\", \"$V6\""
  service dns 10.0.0.2 "forward = \"dr\"\nprotocol = \"udp\"\naddresses = [\"$VIP\"]"
  service six 2001:db8::2 "forward = \"dr\"\naddresses = [\"$V6\"]"
} >"$SCRATCH/others.toml"
rules tunnels 'forward = "tun"' | sed -e '/^name = "r1"/a tunnel = "gue"' -e '/^name = "r2"/a tunnel = "gre"' >"$SCRATCH/tun.toml"
rules http 'forward = "dr"' 'in_path = false' >"$SCRATCH/off.toml"
lvs-agent realserver-script --os linux --vip "$VIP,$V6" >"$SCRATCH/dr"
for tunnel in ipip gre gue; do lvs-agent realserver-script --os linux --vip "$VIP" --forward tun --tunnel $tunnel >"$SCRATCH/$tunnel"; done
declare -A TUNNEL=([r1]=gue [r2]=gre [r3]=ipip)
# The lab's hosts share /run, so give each its own state file.
real() {
  sed "s|^KEPT=[^ ]*|KEPT=$SCRATCH/kept.$1|" "$SCRATCH/$2" >"$SCRATCH/$2.$1"
  on "$1" sh "$SCRATCH/$2.$1" "$3" >/dev/null
}
for server in r1 r2 r3; do real $server dr start; done
form-cluster --hosts d1,d2 "$SCRATCH/dr.toml" || give_up "no cluster"
expect "the cluster serves" wait_until 20 serves

# The number of servers in all services, the VIP's interface on a server, and the URL of a server's
# own address.
ALL=3 PLACE=("$VIP/32" dev lo) OWN=http://10.0.0.2N/
sends_to_so_many() { [ "$(on "$1" ipvsadm -Ln | awk '$1 == "->" && $4 + 0 > 0' | wc -l)" = "$2" ]; }
all_in() { both sends_to_so_many $ALL; }
lacks_vip() { on "$1" ip addr del "${PLACE[@]}"; }
has_vip() { on "$1" ip addr add "${PLACE[@]}"; }
# Acts as a firewall that drops only packets for the VIP.
drops() { on "$1" tc qdisc add dev eth0 clsact && on "$1" tc filter add dev eth0 ingress protocol ip flower dst_ip "$VIP" action drop; }
drops_nothing() { on "$1" tc qdisc del dev eth0 clsact; }
# found NAME SERVER FAULT REPAIR WORDS: measures how soon the server is out of rotation, and checks
# the reason in `explain`.
found() {
  local begun now
  now_ms begun
  "$3" "$2"
  expect "$1: one server is out" wait_until 5 both sends_to_so_many $((ALL - 1))
  now_ms now
  expect_le "$1: isolated after (ms)" $((now - begun)) 1500
  on d1 lvs-agent explain "$2" >"$SCRATCH/explained"
  expect "$1: reason is reported" grep -qF -- "$5" <(tr -s ' \n' ' ' <"$SCRATCH/explained")
  expect "$1: its own address answers" on d1 curl -sf -m 1 -o /dev/null "${OWN/N/${2#r}}"
  "$4" "$2"
  expect "$1: $2 is back" wait_until 10 all_in
}
# Checkers stagger their probes from the second probe on.
sleep 2
found "no VIP" r1 lacks_vip has_vip "no response on $VIP:80 by direct routing"
sed 's/^/    | /' "$SCRATCH/explained"
found "firewall" r2 drops drops_nothing "no response on $VIP:80 by direct routing"

show_output on d1 lvs-agent apply --prune "$SCRATCH/others.toml"
ALL=6
expect "all UDP and IPv6 servers are in rotation" wait_until 10 all_in
sleep 2
found "no VIP of a service by UDP" r1 lacks_vip has_vip "no ping reply on $VIP by direct routing"
PLACE=("$V6/128" dev lo) OWN="http://[2001:db8::2N]/"
found "no VIP of IPv6" r2 lacks_vip has_vip "no response on [$V6]:80 by direct routing"

for server in r1 r2 r3; do real $server dr stop && real $server "${TUNNEL[$server]}" start; done
show_output on d1 lvs-agent apply --prune "$SCRATCH/tun.toml"
ALL=3 PLACE=("$VIP/32" dev tunl0) OWN=http://10.0.0.2N/
sleep 2
expect "all tunnelled servers are in rotation" all_in
found "no VIP behind an IPIP tunnel" r3 lacks_vip has_vip "no response on $VIP:80 through its IPIP tunnel"
found "no VIP behind a GUE tunnel" r1 lacks_vip has_vip "no response on $VIP:80 through its GUE tunnel"
PLACE=("$VIP/32" dev gre0)
found "no VIP behind a GRE tunnel" r2 lacks_vip has_vip "no response on $VIP:80 through its GRE tunnel"

# The agent cannot know whether real clients are affected by a missing return path, so it only
# warns.
rules http 'forward = "nat"' >"$SCRATCH/nat.toml"
lvs-agent realserver-script --os linux --vip "$VIP" --forward nat >"$SCRATCH/nat"
show_output on d1 lvs-agent apply --prune "$SCRATCH/nat.toml"
for server in r1 r2 r3; do real $server "${TUNNEL[$server]}" stop; done
for server in r1 r2; do real $server nat start; done
names_r3() { problem "$(other "$(holder)")" "^service http fails for clients on other networks: responses from r3 do not return"; }
expect "nat: the standby also names the server without a return path" wait_until 10 names_r3
expect "nat: it stays in" all_in
real r3 nat start
expect "nat: the warning ends once it has a return path" wait_until 5 not names_r3

down=$(on d1 lvs-agent events --json --kind server-down | jq -r .subject | tr '\n' ' ')
expect_eq "those that were ever out" "$down" "http/r1 http/r2 dns/r1 six/r2 tunnels/r3 tunnels/r1 tunnels/r2 "

# The path probe can be turned off.
show_output on d1 lvs-agent apply --prune "$SCRATCH/off.toml"
sleep 3
expect "without in_path only the check counts, although no server has the VIP" all_in
