#!/bin/bash
# Directors with NAT route packets that arrive while the VIP moves. Those client ports work
# afterwards on both directors, and no packet circles between them: with and without source_nat, by
# port and by mark, by IPv4 and IPv6, with a lease and VRRP.
# lab: --both-kernels --packages nft:nftables
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"
. "$(dirname "$0")/../../lib/open.sh"

for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
# An IPv6 address becomes local a moment after it is announced. Without any latency, a packet would
# use up its hops in that moment.
delay d2 1
for host in d1 d2; do marks $host 10.0.0.101 7; done
# unconnected FIRST_PORT SECONDS: connects from 300 ports within 0.6 s, to each VIP in turn. Prints
# how many are not connected SECONDS later, and resets all.
unconnected() {
  on c perl -MSocket=:all -MIO::Socket::IP -MTime::HiRes=sleep -e '
    my ($first, $wait, @vips) = @ARGV;
    my @sockets = map {
      sleep 0.002;
      IO::Socket::IP->new(PeerHost => $vips[$_ % @vips], PeerPort => 80, LocalPort => $first + $_, Blocking => 0,
        Sockopts => [[SOL_SOCKET, SO_LINGER, pack("ii", 1, 0)]]) or die "port ", $first + $_, ": $@"
    } 0 .. 299;
    sleep $wait;
    print scalar(grep { !getpeername $_ } @sockets), "\n"' "$@" "$VIP" "$V6" 10.0.0.101
}
file() { # GROUP_LINE SOURCE_NAT
  local nat=('forward = "nat"' "source_nat = $2")
  group "$VIP" 10.0.0.101 && echo "$1"
  group $V6 | sed 's/"web"/"six"/' && echo "${1/51/52}"
  service four 'port = 80' "addresses = [\"$VIP\"]" "${nat[@]}" && server r1
  service marked 'mark = 7' 'addresses = ["10.0.0.101"]' "${nat[@]}" && server r2 'port = 80'
  service six 'port = 80' "addresses = [\"$V6\"]" "${nat[@]}" | sed 's/"web"/"six"/' && server6 r1
}
# moves NAME FIRST_PORT: moves both groups away while the ports are used, and back while they are not.
moves() {
  local from=d1 to=d2
  on d1 lvs-agent maintenance on $to >/dev/null && on d1 lvs-agent maintenance off $to >/dev/null
  wait_until 30 could_take $to || give_up "$to is not ready"
  { sleep 0.1 && on d1 lvs-agent maintenance on $from >/dev/null; } &
  unconnected "$2" 0.1 >/dev/null
  wait $! && sleep 0.2
  expect "$1: $to holds the VIP" wait_until 2 holds $to
  expect_eq "$1: ports that hang on the new director" "$(unconnected "$2" 2.5)" 0
  on d1 lvs-agent maintenance off $from >/dev/null
  wait_until 30 could_take $from || give_up "$from is not ready"
  expect "$1: the VIPs move back" on d1 lvs-agent maintenance on $to
  wait_until 2 holds $from && sleep 0.2
  expect_eq "$1: ports that hang on the old director" "$(unconnected "$2" 2.5)" 0
  on d1 lvs-agent maintenance off $to >/dev/null
}

applied "a lease" < <(file '' true)
moves lease 20000
# The client sends to the standby, which then takes over without a warning.
for vip in "$VIP" $V6 10.0.0.101; do on c ip neighbour replace "$vip" dev eth0 lladdr "$(on d2 cat /sys/class/net/eth0/address)"; done
sleep 7
on d1 nft 'add table inet fw; add chain inet fw in { type filter hook input priority 0; }; add rule inet fw in tcp sport 23000-23299 drop'
unconnected 23000 0.1 >/dev/null
power-off d1
expect "the standby takes over" wait_until 5 holds d2
expect_eq "ports that hang after the standby has routed them" "$(unconnected 23000 2.5)" 0
on c ip neighbour flush dev eth0 nud all
power-on d1 && add_v6_address d1 && marks d1 10.0.0.101 7
wait_until 30 could_take d1 || give_up "d1 does not return"
vrrp='vrrp = { vrid = 51, interval = "200ms" }'
applied VRRP < <(file "$vrrp" true)
sleep 5
moves VRRP 21000
applied "plain NAT" < <(file "$vrrp" false)
moves "plain NAT" 22000
expect_eq "packets that ran out of hops" "$(on c nstat -asz IcmpInTimeExcds Icmp6InTimeExcds | awk '/^Icmp/ { print $2 }' | xargs)" "0 0"
