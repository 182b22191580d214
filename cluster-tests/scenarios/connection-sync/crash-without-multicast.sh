#!/bin/bash
# By default, open connections and persistence survive a power loss on a network that drops multicast:
# by DR, NAT, tunnel and mark, for IPv4 and IPv6. No other host or account reads or forges an entry.
# lab: --both-kernels --packages nft:nftables -- nine services, and four faults one after another
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/open.sh"
. "$(dirname "$0")/../../lib/services.sh"
. "$(dirname "$0")/../../lib/sync.sh"

# prepare HOST: its switch port drops multicast, except for neighbour discovery.
prepare() {
  add_v6_address "$1"
  tc filter add dev "$1-0" ingress protocol ip pref 9001 flower dst_ip 224.0.0.0/4 action drop &&
    tc filter add dev "$1-0" ingress protocol ipv6 pref 9002 flower ip_proto udp dst_ip ff00::/8 action drop || give_up "no filter"
  [[ $1 != d* ]] || marks "$1" 10.0.0.103 7
}
for host in c d1 d2 r1 r2 r3; do prepare $host; done
more_clients
pool() { # NAME ADDRESS LINE…
  service "$1" "addresses = [\"$2\"]" 'check = { type = "tcp", port = 80 }' "${@:3}"
  for host in r1 r2 r3; do if [[ $2 = *:* ]]; then server6 $host; else server $host; fi; done
}
applied default < <(
  group 10.0.0.10{0..5} 2001:db8::10{0..2} && echo 'failover_wait = "0s"'
  for network in 10.0.0. 2001:db8::; do
    family=${network:0:1}
    pool "dr$family" "${network}100" 'port = 80'
    pool "nat$family" "${network}101" 'port = 7' 'forward = "nat"'
    pool "tun$family" "${network}102" 'port = 80' 'forward = "tun"'
  done
  pool marked 10.0.0.103 'mark = 7' 'persistence = { timeout = "5m" }'
  pool sticky 10.0.0.104 'port = 80' 'persistence = { timeout = "5m" }'
  pool bound 10.0.0.105 'port = 80' 'forward = "nat"' 'source_nat = true'
)
first=$(holder) && second=$(other "$first")
expect "both directors relay" both relays
sticky() { echo "$(mapping http://10.0.0.104/) $(mapping http://10.0.0.103/)"; }

echo "== Nobody else takes part"
port() { on "$1" ipvsadm -L --daemon | sed -n "s/^$2.* port=\([0-9]*\).*/\1/p"; }
cat >"$SCRATCH/account.pl" <<'PERL'
use Socket qw(:all);
my ($verb, $port, $client_port, $udp_server) = @ARGV;
my $group = pack_sockaddr_in($port, inet_aton("239.255.76.86"));
socket my $socket, AF_INET, SOCK_DGRAM, 0 or die $!;
setsockopt $socket, SOL_SOCKET, SO_REUSEADDR, 1;
exit !bind $socket, $group if $verb eq "listen";
setsockopt $socket, IPPROTO_IP, IP_MULTICAST_IF, inet_aton("127.0.0.1");
my $entry = pack "CCnNnnnnNN(a4)3", 0, $udp_server ? (17, 36, 0x183, 0) : (6, 36, 0x83, 1), $client_port, 80, 80, 0, 900,
  map { inet_aton "10.0.0.$_" } 10, 100, $udp_server // 21;
send $socket, pack("CCnCCn", 0, 1, 44, 1, 1, 0) . $entry, 0, $group;
PERL
as_user() { on "$2" setpriv --reuid "$1" --regid "$1" --clear-groups perl - "${@:3}" <"$SCRATCH/account.pl"; }
for daemon in master backup; do
  expect "another account cannot listen beside the $daemon daemon" not as_user 65534 "$first" listen "$(port "$first" $daemon)"
done
as_user 65534 "$first" send "$(port "$first" master)" 20001 && as_user 65534 "$second" send "$(port "$second" backup)" 20002
as_user 0 "$first" send "$(port "$first" master)" 20003
expect "root's entry is relayed" wait_until 1 knows_port "$second" 20003
expect "those of another account are not" eval "! knows_port $second 20001 && ! knows_port $second 20002"

# Entries of one flow name r1 and then r2, as when r1 has left the pool.
for server in 21 22; do as_user 0 "$first" send "$(port "$first" master)" 20008 $server; done
expect "a UDP flow follows its server" wait_until 2 eval "[ \"\$(on $second ipvsadm -Lnc | awk '/:20008 / { print \$6 }')\" = 10.0.0.22:80 ]"

start capture capture "$SCRATCH/lan.pcap" --for 4
servers=$(sticky)
start bound on c probe tcp 10.0.0.105:80 --every 50 --for 2
on c curl -s "http://[2001:db8::100]/"
collect capture
expect "the standby has the clients' entries" eval "on $second ipvsadm -Lnc | grep -q ' 10.0.0.207:'"
expect "but none of source NAT" not eval "on $second ipvsadm -Lnc | grep -q ' 10.0.0.105:'"
show_output eavesdrop "$SCRATCH/lan.pcap" 10.0.0.2{01..12} --hex 20010db8000000000000000000000010
expect_eq "clients' addresses in the agents' traffic" "$(value readable "$(cat "$SCRATCH/last-output")")" 0
between="host $(address d1) and host $(address d2) and not arp and not icmp and not portrange 7400-7401"
expect_eq "other packets between the directors, or to a group" \
  "$(tcpdump -nr "$SCRATCH/lan.pcap" "($between) or (udp and multicast)" 2>/dev/null | wc -l)" 0

# The kernel itself would keep the standby's templates for r1.
show_output on d1 lvs-agent disable --yes sticky/r1 marked/r1 && sleep 0.5
expect "r1's clients get other servers" test "$(sticky)" != "$servers"
servers=$(sticky)
show_output on d1 lvs-agent enable sticky/r1 marked/r1
opened {10.0.0.100,10.0.0.102,10.0.0.103,[2001:db8::100],[2001:db8::102]}:80 {10.0.0.101,[2001:db8::101]}:7
resting 20004 && sleep 4.5

echo "== A power loss"
power-off "$first"
expect "$second takes over" wait_until 3 holds "$second"
survived power_loss 700
# Without persistence, round robin would map clients differently in this order.
CLIENTS="203 207 205" sticky >/dev/null
expect_eq "the persistent clients' servers" "$(sticky)" "$servers"

echo "== Gaps"
mark
power-on "$first" && prepare "$first"
expect "a returning director copies the table" wait_until 20 learned "$first"
expect "with an idle connection" knows_port "$first" 20004
worker() { agent-pids "$1" | awk '$1 == "worker" { print $2 }'; }
mark
kill -STOP "$(worker "$first")" && resting 20005
start requests on c probe http "http://$VIP/" --every 20 --for 4 && collect requests
expect_eq "failed requests beside a stalled standby" "$(value failed "$LINE")" 0
kill -CONT "$(worker "$first")"
expect "the standby catches up" wait_until 2 knows_port "$first" 20005
expect "without a copy" not learned "$first"

kill -STOP "$(worker "$second")" && resting 20006 && on c probe http "http://$VIP/" --every 20 --for 0.3
kill -KILL "$(worker "$second")"
expect "entries that die with the holder's worker are copied" wait_until 5 knows_port "$first" 20006
expect "which lowers no fitness" all_fit
sleep 4
kill -STOP "$(worker "$second")" && resting 20007 && on c probe http "http://$VIP/" --every 20 --for 0.3
mark && kill -KILL "$(worker "$second")"
expect "the next loss waits for its copy" not wait_until 5 learned "$first"

stop-agent "$first"
expect "the daemons stop with the agent" no_daemons "$first"
expect_eq backup_only "$(on "$first" sysctl -n net.ipv4.vs.backup_only)" 0
