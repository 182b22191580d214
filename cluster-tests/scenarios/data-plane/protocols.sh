#!/bin/bash
# UDP, SCTP and firewall marks with every forwarding method, for IPv4 and IPv6: requests are
# distributed round robin, or to one server with persistence. Prints a table. Also tests a pool with
# mixed methods, and IPv4 in IPv6.
# lab: --timeout 600 -- 39 services get twelve requests each
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/spread.sh"

WAY_BACK=10.0.0.101 WAY_BACK_V6=2001:db8::101
PROTOCOLS=(udp sctp mark) WAYS=(dr nat tun)
for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
own() { if [ "$2" = 4 ]; then address "$1"; else echo "2001:db8::$(address "$1" | sed 's/.*[.]//')"; fi; } # HOST FAMILY
vip_of() { if [ "$1" = 4 ]; then echo "$VIP"; else echo $V6; fi; }

# server N FAMILY [LINE…]
server() {
  printf '[[service.server]]\nname = "r%d"\naddress = "%s"\n' "$1" "$(own "r$1" "$2")"
  if [ $# -gt 2 ]; then printf '%s\n' "${@:3}"; elif [ "$2" = 6 ]; then printf 'node = "r%d"\n' "$1"; fi
}
# each COMMAND…: runs COMMAND with the protocol, method, family, kind and port of each service.
each() {
  local protocol way family kind port=20000
  for protocol in "${PROTOCOLS[@]}"; do
    for way in "${WAYS[@]}"; do
      for family in 4 6; do
        for kind in turn same; do
          "$@" "$protocol" "$way" $family $kind $port
          port=$((port + 1))
        done
      done
    done
  done
}
written() { # PROTOCOL WAY FAMILY KIND PORT
  local n
  service "$1-$2-$3-$4" "$(vip_of "$3")" rr
  printf 'forward = "%s"\n' "$2"
  if [ "$1" = mark ]; then printf 'mark = %d\n' "$5"; else printf 'protocol = "%s"\nport = %d\n' "$1" "$5"; fi
  [ "$4" = turn ] || printf '[service.persistence]\ntimeout = "60s"\n'
  for n in 1 2 3; do
    # The return path for NAT by mark is set up manually below, as on agentless servers.
    if [ "$1-$2" = mark-nat ]; then server $n "$3" 'agentless = true'; else server $n "$3"; fi
  done
}
{
  # The last two addresses are the gateways for NAT responses.
  printf '[[vip]]\nname = "web"\naddresses = ["%s", "%s", "%s", "%s"]\ninterface = "eth0"\n' "$VIP" $V6 $WAY_BACK $WAY_BACK_V6
  each written
  service each-datagram "$VIP" rr && printf 'protocol = "udp"\nport = 5300\none_packet = true\n' && server 1 4 && server 2 4 && server 3 4
  service mixed "$VIP" rr && printf 'port = 8000\n' && server 1 4 'forward = "dr"' && server 2 4 'forward = "nat"' && server 3 4 'forward = "tun"'
  service within-ipv6 "$VIP" rr && printf 'port = 8001\nforward = "tun"\ntunnel = "gre"\n' && server 1 6 && server 2 6 && server 3 6
} >"$SCRATCH/all.toml"
expect "the cluster serves at first" wait_until 20 serves
show_output on d1 lvs-agent apply --prune --wait "$SCRATCH/all.toml" || give_up "39 services are not applied"
expect "every server of each is in" wait_until 30 all_in 117

# Servers listen on the VIP, or on their own address with NAT.
places() { # SERVER PROTOCOL WAY FAMILY KIND PORT
  local at
  if [ "$3" = nat ]; then at=$(own "$1" "$4"); else at=$(vip_of "$4"); fi
  [ "$2" = mark ] || echo "$2,$at,$6"
}
# Sets up the return path for NAT by mark, as an administrator would.
leads_back() { # PROTOCOL WAY FAMILY KIND PORT
  local server
  [ "$1-$2" = mark-nat ] || return 0
  for server in r1 r2 r3; do on $server ip "-$3" rule add from "$(own $server "$3")" ipproto tcp sport "$5" lookup 77 priority 7300; done
}
for server in r1 r2 r3; do
  on $server ip route add default via $WAY_BACK dev eth0 table 77
  on $server ip -6 route add default via $WAY_BACK_V6 dev eth0 table 77
  # shellcheck disable=SC2046
  start answer-$server on $server perl "$SCRATCH/answer.pl" $server $(each places $server) "udp,$VIP,5300"
  # shellcheck disable=SC2046
  start web-$server on $server web $server $(seq 20000 20035) 8000 8001
done
each leads_back
# Marks packets with their destination port number.
marks() { # PROTOCOL WAY FAMILY KIND PORT
  local director protocol=ip
  [ "$1" = mark ] || return 0
  [ "$3" = 4 ] || protocol=ipv6
  for director in d1 d2; do
    on $director tc filter add dev eth0 ingress protocol $protocol pref $((10 + $3)) flower ip_proto tcp dst_ip "$(vip_of "$3")" dst_port "$5" action skbedit mark "$5"
  done
}
for director in d1 d2; do on $director tc qdisc add dev eth0 clsact; done
each marks
sleep 0.5

WRONG=""
check_spread() { # PROTOCOL WAY FAMILY KIND PORT
  local got at
  at=$(vip_of "$3")
  case $1-$3 in
  mark-4) got=$(by_http "http://$at:$5/") ;;
  mark-6) got=$(by_http "http://[$at]:$5/") ;;
  *) got=$(asks <<<"$1 $1 $at $5 $(own c "$3")") && got=${got#* } ;;
  esac
  case $4-$got in
  turn-4/4/4 | same-12/0/0 | same-0/12/0 | same-0/0/12) ;;
  *) WRONG+=" $1-$2-$3-$4:$got" ;;
  esac
  printf '%-6s %-4s IPv%s %-5s %s\n' "$1" "$2" "$3" "$4" "$got"
}
each check_spread
expect_eq "services with an unexpected distribution" "$WRONG" ""

expect_eq "UDP, each datagram by itself" "$(on c perl -MIO::Socket::INET -e '
  my $socket = IO::Socket::INET->new(PeerAddr => $ARGV[0], PeerPort => 5300, Proto => "udp") or die $!;
  for (1 .. 12) { $socket->send("x"); my ($ready, $text) = ""; vec($ready, fileno($socket), 1) = 1; select($ready, undef, undef, 1) and defined $socket->recv($text, 99) and print $text }
' "$VIP" | spread)" 4/4/4
methods() { on "$(holder)" ipvsadm -Ln -t "$VIP:8000" | awk '$1 == "->" && $2 ~ /^10/ { print $3 }' | sort | tr '\n' ' '; }
expect_eq "mixed pool: forwarding methods" "$(methods)" "Masq Route Tunnel "
expect_eq "mixed pool: distribution" "$(by_http "http://$VIP:8000/")" 4/4/4
expect_eq "IPv4 within IPv6 by GRE" "$(by_http "http://$VIP:8001/")" 4/4/4
end answer-r1 answer-r2 answer-r3 web-r1 web-r2 web-r3
