#!/bin/bash
# source_nat on one service changes nothing for the others, by IPv4 and IPv6: direct routing passes
# a stateful firewall, reused ports do not wait, and plain NAT to the same server and port keeps the
# client's address. Without such a firewall, the others also survive a full conntrack table.
# lab: --alone --both-kernels --packages nft:nftables,socat:socat
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"

for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
on r1 socat TCP6-LISTEN:9000,fork,reuseaddr SYSTEM:'echo $SOCAT_PEERADDR' >/dev/null 2>&1 &
# firewall STATES: drops packets for the direct-routing ports unless they are in one of these
# states.
firewall() {
  for host in d1 d2; do
    on $host nft "add table inet host; delete table inet host; table inet host {
      chain marks { type filter hook prerouting priority mangle; tcp dport 9003 meta mark set 3; tcp dport 9004 meta mark set 4; }
      chain input { type filter hook input priority 0; ct state invalid drop; tcp dport { 7, 80 } ct state != { $1 } drop; }
    }"
  done
}
# peer VIP PORT: the last group of the address that the server sees.
peer() { on c timeout 1 socat -u "TCP:$1:$2" - | sed 's/.*:0*//; s/]//'; }
sees() { [ "$(peer "$1" "$2")" = "$3" ]; }
# The slowest of three requests from ports that were just used, in milliseconds.
NEXT_PORT=20000
reused() {
  local round port
  for round in first second; do
    for port in 1 2 3; do
      on c curl -s -o /dev/null -m 3 --local-port $((NEXT_PORT + port)) -w '%{time_total}\n' "$1"
    done >"$SCRATCH/$round"
    sleep 0.2
  done
  NEXT_PORT=$((NEXT_PORT + 3))
  SLOWEST=$(sort -n "$SCRATCH/second" | awk 'END { printf "%d", $1 * 1000 }')
}
# others WHEN: the services without source_nat behave as if they were alone.
others() {
  local vip
  for vip in "$VIP" "[$V6]"; do
    expect_eq "$1, $vip: failed requests by direct routing" "$(value failed "$(on c probe http "http://$vip/" --every 20 --for 0.3)")" 0
    reused "http://$vip/"
    expect_le "$1, $vip: a reused port by direct routing (ms)" "$SLOWEST" 100
    reused "http://$vip:8080/"
    expect_le "$1, $vip: a reused port by plain NAT (ms)" "$SLOWEST" 100
  done
  expect_eq "$1: the client that plain NAT shows by IPv4" "$(peer "$VIP" 9000)" a
  expect_eq "$1: and by IPv6" "$(peer "[$V6]" 9000)" 10
}
# Probes through the VIP fail behind a firewall that drops invalid packets, and would move the VIP.
unprobed() { service "$@" 'vip_probe = false'; }
plain() {
  group "$VIP" $V6 10.0.0.99 2001:db8::99
  unprobed direct 'port = 80' && server r1 && server r2 && server6 r1 && server6 r2
  unprobed web 'port = 8080' 'forward = "nat"' && server r3 'port = 80' && server6 r3 'port = 80'
  unprobed plain 'port = 9000' 'forward = "nat"' && server r1 && server6 r1
}
snat() { unprobed "$1" "$2" 'forward = "nat"' 'source_nat = true' "${@:3}"; }
conntrack() { on "$(holder)" sysctl -n net.ipv4.vs.conntrack; }

expect "the cluster serves at first" wait_until 20 serves
active=$(holder)
as_ipv4=$(printf %x $((10 + ${active#d}))) as_ipv6=1${active#d}
applied "without source_nat" < <(plain)
firewall 'new, established'
others alone

ipv4() { plain && snat four 'port = 9001' "addresses = [\"$VIP\"]" && server r1 'port = 9000' "weight = $1"; }
applied "source_nat by IPv4" < <(ipv4 1)
expect_eq "IPv4: the server sees the director" "$(peer "$VIP" 9001)" "$as_ipv4"
expect_eq "IPv4: conntrack for all services" "$(conntrack)" 0
others "beside IPv4"
applied "a new weight" < <(ipv4 2)
expect_eq "IPv4: the server still sees the director" "$(peer "$VIP" 9001)" "$as_ipv4"
on "$active" ipvsadm -e -t "$VIP:9001" -r 10.0.0.21:9000 -m -w 2
expect "IPv4: also after ipvsadm has cleared the destination's flag" wait_until 5 sees "$VIP" 9001 "$as_ipv4"

firewall 'new, established, untracked'
families() { plain && snat both 'port = 9001' && server r1 'port = 9000' && server6 r1 'port = 9000'; }
applied "source_nat by both families" < <(families)
expect_eq "both: the server sees the director by IPv4" "$(peer "$VIP" 9001)" "$as_ipv4"
expect_eq "both: and by IPv6" "$(peer "[$V6]" 9001)" "$as_ipv6"
others "beside IPv6"

with_marks() {
  families
  snat marked 'mark = 3' && server r1 'port = 9000' && server6 r1 'port = 9000'
  unprobed marked-direct 'mark = 4' && server r2 && server6 r2
}
applied "services by mark" < <(with_marks)
on r2 socat TCP6-LISTEN:9004,fork,reuseaddr SYSTEM:'read -r line; echo $line' >/dev/null 2>&1 &
sleep 0.2
expect_eq "marks: the server sees the director" "$(peer "$VIP" 9003) $(peer "[$V6]" 9003)" "$as_ipv4 $as_ipv6"
for vip in "$VIP" "[$V6]"; do
  expect_eq "marks, $vip: direct routing echoes" "$(echo hello | on c timeout 1 socat - "TCP:$vip:9004")" hello
done
others "beside marks"
expect "nft lists the tables" show_output on "$active" nft list table ip6 lvs-agent-nat

applied "without source_nat again" < <(plain)
expect_eq "conntrack for all services at the end" "$(conntrack)" 0
expect_eq "tables that are left" "$(on "$active" nft list tables | grep -c lvs-agent-nat)" 0

# Without a stateful firewall, only source NAT needs conntrack entries.
for host in d1 d2; do on $host nft delete table inet host; done
checked() {
  families
  service checked 'port = 80' 'addresses = ["10.0.0.99"]' 'forward = "tun"' 'check = { type = "http" }' && server r2
}
names_limit() { checked | on d1 lvs-agent plan - 2>&1 | grep -q "nf_conntrack_max is $LIMIT "; }
is_exempt() { on "$active" nft list table ip lvs-agent-nat | grep -q 'chain exempt-in'; }
LIMIT=$(sysctl -n net.netfilter.nf_conntrack_max)
expect "plan names the limit for a new source_nat" names_limit
applied "source_nat without a firewall" < <(checked)
expect "but not for an old one" not names_limit
expect "other traffic bypasses conntrack" wait_until 10 is_exempt
expect_eq "the server sees the director" "$(peer "$VIP" 9001) $(peer "[$V6]" 9001)" "$as_ipv4 $as_ipv6"
others "without a firewall"

# A replaced rule leaves the number of rules as it was.
handle=$(on "$active" nft -a list chain ip lvs-agent-nat translate | awk '/ masquerade / { last = $NF } END { print last }')
on "$active" nft replace rule ip lvs-agent-nat translate handle "$handle" ip ttl 7 accept
expect "a replaced rule is put back" wait_until 2 eval "! on $active nft list table ip lvs-agent-nat | grep -q 'ttl 7'"
expect_eq "transactions while the tables are intact" "$(on "$active" timeout 6 nft monitor | grep -c 'lvs-agent-\(nat\|local\)')" 0

# The kernel evicts no entry of a connection that was answered, and the last ones are still there.
sysctl -qw net.netfilter.nf_conntrack_max=1
for url in "http://$VIP/" "http://[$V6]/" "http://$VIP:8080/" http://10.0.0.99/; do
  expect_eq "full table, $url: failed requests" "$(value failed "$(on c probe http "$url" --every 50 --for 1.5)")" 0
done
expect "full table: the director opens connections" on "$active" curl -sf -m 1 -o /dev/null http://10.0.0.22/
expect "full table: all servers are in" settled
expect_eq "full table: the holder" "$(holder)" "$active"
expect "full table: source NAT takes no client" wait_until 3 sees "$VIP" 9001 ''
sysctl -qw "net.netfilter.nf_conntrack_max=$LIMIT"

on "$active" nft 'table ip host { chain input { type filter hook input priority 0; tcp sport 80 ct state != established drop; }; }'
expect "a new stateful firewall ends the exemption" wait_until 2 not is_exempt
expect "and sees the director's connections" on "$active" curl -sf -m 1 -o /dev/null http://10.0.0.22/
