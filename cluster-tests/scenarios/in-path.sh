#!/bin/bash
# A server without an agent whose VIP is missing, or whose firewall drops packets for it, is out within 1.5 s though its own address answers; `explain` says why, the others stay in, and it comes back. So it is of a service by UDP, of a VIP of IPv6, and behind tunnels by IPIP, GRE and GUE. One whose translated answers do not come back stays in, and `status` names it.
# lab: --gate --cluster none -- servers lose the VIP or close its port in one way after the other
. "$(dirname "$0")/lib.sh"

V6=2001:db8::100
for host in d1 d2 r1 r2 r3; do has_v6 $host; done
group() { printf '[[vip]]\nname = "web"\naddresses = [%s]\ninterface = "eth0"\n' "$1"; }
# service NAME NETWORK KEYS [CHECK-KEYS]: over r1, r2 and r3, whose addresses begin like that, and none of which has an agent.
service() {
  printf '[[service]]\nname = "%s"\nvip = "web"\nport = 80\nscheduler = "rr"\n%b\n' "$1" "$3"
  printf '[service.check]\ntype = "http"\n%s\n' "${4:-}"
  for n in 1 2 3; do printf '[[service.server]]\nname = "r%d"\naddress = "%s%d"\nagentless = true\n' $n "$2" $n; done
}
rules() { group "\"$VIP\"" && service "$1" 10.0.0.2 "${@:2}"; }
rules http 'forward = "dr"' >"$SCRATCH/dr.toml"
# Other services, since one whose servers fail again is slow to take them back.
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
# The lab's hosts share /run, and each machine has its own.
real() {
  sed "s|^KEPT=[^ ]*|KEPT=$SCRATCH/kept.$1|" "$SCRATCH/$2" >"$SCRATCH/$2.$1"
  on "$1" sh "$SCRATCH/$2.$1" "$3" >/dev/null
}
for server in r1 r2 r3; do real $server dr start; done
form-cluster --hosts d1,d2 "$SCRATCH/dr.toml" || give_up "no cluster"
expect "the cluster serves" wait_until 20 serves

# How many servers all services have together, where the VIP stands on a server, and what a server answers at its own address.
ALL=3 PLACE=("$VIP/32" dev lo) OWN=http://10.0.0.2N/
sends_to_so_many() { [ "$(on "$1" ipvsadm -Ln | awk '$1 == "->" && $4 + 0 > 0' | wc -l)" = "$2" ]; }
all_in() { both sends_to_so_many $ALL; }
lacks_vip() { on "$1" ip addr del "${PLACE[@]}"; }
has_vip() { on "$1" ip addr add "${PLACE[@]}"; }
# A firewall, as good as any: only packets for the VIP do not pass.
drops() { on "$1" tc qdisc add dev eth0 clsact && on "$1" tc filter add dev eth0 ingress protocol ip flower dst_ip "$VIP" action drop; }
drops_nothing() { on "$1" tc qdisc del dev eth0 clsact; }
# found NAME SERVER FAULT REPAIR WORDS: how soon it is out, and why, as `explain` on a director says.
found() {
  local begun now
  now_ms begun
  "$3" "$2"
  expect "$1: one server is out" wait_until 5 both sends_to_so_many $((ALL - 1))
  now_ms now
  expect_le "$1: isolated after (ms)" $((now - begun)) 1500
  on d1 lvs-agent explain "$2" >"$SCRATCH/explained"
  expect "$1: why is said" grep -qF -- "$5" <(tr -s ' \n' ' ' <"$SCRATCH/explained")
  expect "$1: its own address answers" on d1 curl -sf -m 1 -o /dev/null "${OWN/N/${2#r}}"
  "$4" "$2"
  expect "$1: $2 is back" wait_until 10 all_in
}
# Observers take their turns from the second probe on.
sleep 2
found "no VIP" r1 lacks_vip has_vip "no answer for $VIP:80 by direct routing"
sed 's/^/    | /' "$SCRATCH/explained"
found "firewall" r2 drops drops_nothing "no answer for $VIP:80 by direct routing"

said on d1 lvs-agent apply "$SCRATCH/others.toml"
ALL=6
expect "by UDP and by IPv6 all are in" wait_until 10 all_in
sleep 2
found "no VIP of a service by UDP" r1 lacks_vip has_vip "no answer to pings of $VIP by direct routing"
PLACE=("$V6/128" dev lo) OWN="http://[2001:db8::2N]/"
found "no VIP of IPv6" r2 lacks_vip has_vip "no answer for [$V6]:80 by direct routing"

for server in r1 r2 r3; do real $server dr stop && real $server "${TUNNEL[$server]}" start; done
said on d1 lvs-agent apply "$SCRATCH/tun.toml"
ALL=3 PLACE=("$VIP/32" dev tunl0) OWN=http://10.0.0.2N/
sleep 2
expect "by tunnels all are in" all_in
found "no VIP behind an IPIP tunnel" r3 lacks_vip has_vip "no answer for $VIP:80 through its IPIP tunnel"
found "no VIP behind a GUE tunnel" r1 lacks_vip has_vip "no answer for $VIP:80 through its GUE tunnel"
PLACE=("$VIP/32" dev gre0)
found "no VIP behind a GRE tunnel" r2 lacks_vip has_vip "no answer for $VIP:80 through its GRE tunnel"

# Nobody can tell whether clients are where translated answers do not arrive: people are told.
rules http 'forward = "nat"' >"$SCRATCH/nat.toml"
lvs-agent realserver-script --os linux --vip "$VIP" --forward nat >"$SCRATCH/nat"
said on d1 lvs-agent apply "$SCRATCH/nat.toml"
for server in r1 r2 r3; do real $server "${TUNNEL[$server]}" stop; done
for server in r1 r2; do real $server nat start; done
names_r3() { problem "$(other "$(holder)")" "^service http: answers of r3 to other networks do not come back"; }
expect "nat: the one without a way back is named, also by a director that does not hold the VIP" wait_until 10 names_r3
expect "nat: it stays in" all_in
real r3 nat start
expect "nat: it has a way back, and is not named any more" wait_until 5 not names_r3

down=$(on d1 lvs-agent events --json --kind server-down | jq -r .subject | tr '\n' ' ')
expect_eq "those that were ever out" "$down" "http/r1 http/r2 dns/r1 six/r2 tunnels/r3 tunnels/r1 tunnels/r2 "

# Who wants it otherwise says so.
said on d1 lvs-agent apply "$SCRATCH/off.toml"
sleep 3
expect "without in_path the check alone counts, though nobody has the VIP on lo" all_in
no_panic
