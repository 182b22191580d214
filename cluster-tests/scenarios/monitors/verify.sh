#!/bin/bash
# `lvs-agent verify` passes on a healthy cluster. For each of eleven injected faults, on nodes and
# on an agentless server, it names the machine, the fault and the fix.
# lab: -- it injects a dozen faults in turn
. "$(dirname "$0")/../../lib.sh"

expect "the cluster serves at first" wait_until 20 serves
expect "r3 leaves the cluster" show_output on r3 lvs-agent leave --yes
# The group also has an IPv6 address, which no service uses. r2 has no IPv6.
V6=2001:db8::100
for host in d1 d2 r1 r3; do add_v6_address $host; done
on d1 lvs-agent realserver-script --os linux --vip "$VIP" >"$SCRATCH/real"
on r3 sh "$SCRATCH/real" start
# file KEYS SERVERS: prints a service with these keys.
file() {
  printf '[[vip]]\nname = "web"\naddresses = ["%s"%s]\ninterface = "eth0"\n[[service]]\nname = "http"\nvip = "web"\naddresses = ["%s"]\nport = 80\n%b\n' "$VIP" "${ALSO:-}" "$VIP" "$1"
  for n in $2; do printf '[[service.server]]\nname = "r%d"\naddress = "10.0.0.2%d"\n' "$n" "$n"; done
  printf '[[service.server]]\nname = "r3"\naddress = "10.0.0.23"\nagentless = true\n'
}
in_pool() { [ "$(status "$(holder)" '[.services[0].servers[] | select(.state == "in")] | length')" = "$1" ]; }
ALSO=", \"$V6\"" file '' '1 2' >"$SCRATCH/dr.toml"
expect "an agentless server is configured" show_output on d1 lvs-agent apply --prune "$SCRATCH/dr.toml"
expect "all servers are in rotation" wait_until 10 in_pool 3
expect "nothing is wrong" wait_until 10 show_output on r1 lvs-agent verify

# finds NAME MACHINE WORDS: runs `verify` and expects this problem, with a fix. found: the same,
# using the previous output.
finds() {
  on d1 lvs-agent verify --json >"$SCRATCH/found"
  found "$@"
}
found() {
  if jq -e --arg on "$2" --arg what "$3" '.problems[] | select((.on | startswith($on)) and (.what | contains($what)) and .fix != "")' "$SCRATCH/found" >"$SCRATCH/problem"; then
    verdict yes "$1: $(jq -r '.on + ": " + .what' "$SCRATCH/problem" | head -n 1)"
  else
    verdict no "$1: $(jq -c .problems "$SCRATCH/found")"
  fi
}
mac() { on "$1" cat /sys/class/net/eth0/address; }

on r3 ip addr del "$VIP/32" dev lo
finds "1 VIP missing on lo" r3 "does not answer packets for $VIP:80 forwarded by direct routing"
expect_eq "--node limits the checks to that node" "$(on d1 lvs-agent verify --node r1 --json | jq -c '[(.looked | keys), .problems]')" '[["r1"],[]]'
on r3 sh "$SCRATCH/real" start

on r1 ip addr add "$VIP/24" dev lo
alone() { ! on r1 ip -o addr show dev lo | grep -q "$VIP/24"; }
expect "the agent removes it, since r1 would treat the whole subnet as local" wait_until 2 alone
finds "2 VIP with its whole network" r1 "with a network prefix"

on r3 sysctl -qw net.ipv4.conf.all.arp_ignore=0 net.ipv4.conf.lo.arp_ignore=0
claim_v6 r3 $V6/128
finds "3 ARP not silent" "$(mac r3)" "answers for $VIP"
found "3 neighbour discovery not silent" "$(mac r3)" "answers for $V6"
on r3 ip addr del $V6/128 dev eth0
on r3 sh "$SCRATCH/real" start

second=$(other "$(holder)")
# shellcheck disable=SC2046
kill -STOP $(agent-pids "$second" | awk '{ print $2 }')
on "$second" ip addr add "$VIP/32" dev eth0 && claim_v6 "$second" $V6/128
on "$(other "$second")" lvs-agent verify --json >"$SCRATCH/found"
expect_eq "4 a second holder, whose agent is stopped" "$(jq -r --arg node "$second" '.problems[] | select(.on == $node and (.what | startswith("answers for"))) | .on' "$SCRATCH/found" | head -n 1)" "$second"
found "4 a second holder of the address of IPv6" "$second" "answers for $V6"
on "$second" sh -c "ip addr del $VIP/32 dev eth0; ip addr del $V6/128 dev eth0"
# shellcheck disable=SC2046
kill -CONT $(agent-pids "$second" | awk '{ print $2 }')
expect "the second director is back" wait_until 20 sees_reachable "$(other "$second")" "$second"

on c ip addr add "$VIP/32" dev eth0
finds "5 a stranger has the VIP" "$(mac c)" "a non-member answers for $VIP"
on c ip addr del "$VIP/32" dev eth0

on d1 ipvsadm -e -t "$VIP:80" -r 10.0.0.21:80 -g -w 7
sleep 1
finds "6 IPVS's table edited" d1 "another program keeps changing the agent's settings"
# Edits that are faster than the agent's repairs show up in the table itself.
start editor on d1 sh -c "while ipvsadm -E -t $VIP:80 -s rr; do sleep 0.02; done"
names_it() { on d1 lvs-agent verify --json | jq -e '.problems[] | select(.on == "d1" and (.what | contains("has scheduler rr instead of wlc")) and .fix != "")' >/dev/null; }
expect "6 IPVS's table edited all the time: the property is named" wait_until 20 names_it
end editor

on r1 sysctl -qw net.ipv4.conf.all.arp_ignore=0
sleep 1
finds "7 a setting changed" r1 "arp_ignore"

# Health checks miss this fault, because they probe the server's own address.
on r2 tc qdisc add dev eth0 clsact
on r2 tc filter add dev eth0 ingress protocol ip flower dst_ip "$VIP" action drop
finds "8 a firewall" r2 "does not answer packets for $VIP:80"
on r2 tc qdisc del dev eth0 clsact

file 'protocol = "udp"\n' '1 2' >"$SCRATCH/udp.toml"
show_output on d1 lvs-agent apply --prune "$SCRATCH/udp.toml"
expect "all UDP servers are in rotation" wait_until 10 in_pool 3
on r3 ip addr del "$VIP/32" dev lo
finds "8 VIP missing on lo, for a service by UDP" r3 "does not answer an echo request to $VIP sent by direct routing"
on r3 sh "$SCRATCH/real" start

file 'forward = "tun"\n' '1 2' >"$SCRATCH/tun.toml"
show_output on d1 lvs-agent apply --prune "$SCRATCH/tun.toml"
sleep 2
on r2 ip link set eth0 mtu 1400
plan_tells() { on d1 lvs-agent plan "$SCRATCH/tun.toml" 2>&1 | grep -q 'tun.toml:[0-9]*:[0-9]*: warning: server http/r2: large tunnelled packets will be dropped'; }
expect "plan warns about it, with the position" wait_until 5 plan_tells
finds "9 a tunnel that is too narrow" r2 "answers short packets for $VIP:80 through its IPIP tunnel, but not packets of 1480 bytes"
on r2 ip link set eth0 mtu 1500

on r3 sh "$SCRATCH/real" stop
file 'forward = "nat"\n' '1 2' >"$SCRATCH/nat.toml"
show_output on d1 lvs-agent apply --prune "$SCRATCH/nat.toml"
expect "all NAT servers are in rotation" wait_until 10 in_pool 3
finds "10 no way back to the director" r3 "do not return through the director"
on d1 lvs-agent realserver-script --os linux --vip "$VIP" --forward nat >"$SCRATCH/nat"
on r3 sh "$SCRATCH/nat" start
expect_eq "return path problems once it exists" "$(ask d1 verify --json | jq -r '.problems[].what | select(contains("do not return"))')" ""

# A VIP that no director can hold gets no ARP replies, until a misconfigured machine has it.
NOBODYS=10.0.0.109
{ cat "$SCRATCH/nat.toml" && printf '[[vip]]\nname = "nobodys"\naddresses = ["%s"]\ninterface = "eth0"\nonly = ["d9"]\n' $NOBODYS; } >"$SCRATCH/nobodys.toml"
expect "a VIP that no director can hold is applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/nobodys.toml"
expect "it does not answer a ping" not on c ping -c 1 -W 1 $NOBODYS
expect_eq "problems of an unheld VIP" "$(ask d1 verify --json | jq -r --arg vip $NOBODYS '.problems[].what | select(contains($vip))')" ""
on r3 ip addr add $NOBODYS/32 dev lo
finds "11 somebody answers for a VIP that nobody holds" "$(mac r3)" "answers for $NOBODYS, but VIP group nobodys has no active director"
on r3 ip addr del $NOBODYS/32 dev lo

# Text output and exit codes.
on r1 lvs-agent verify
expect_eq "exit status where there are problems" $? 1
on r1 lvs-agent verify --node nobody
expect_eq "exit status for an unknown node" $? 2
expect_ge "services in the tables of all directors" "$(on r1 lvs-agent ipvs list --all -n | grep -c "$VIP:80")" 1
expect_eq "a director's table, fetched from another node" "$(on r1 lvs-agent ipvs save --node d1)" "$(on d1 lvs-agent ipvs save)"
listed() { on r1 lvs-agent ipvs list "$1" -n --node d1; }
for what in --timeouts --daemon; do
  expect_eq "a director's $what, fetched from another node" "$(listed $what)" "$(on d1 lvs-agent ipvs list $what)"
done
on c curl -s -m 0.3 "http://$VIP/" >/dev/null
connections_of_all() { on r1 lvs-agent ipvs list --conn --all -n | grep -cE "^d[12]:|$VIP:80"; }
expect_ge "directors and their connections, fetched from another node" "$(connections_of_all)" 3
