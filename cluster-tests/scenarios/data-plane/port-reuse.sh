#!/bin/bash
# A client that reuses a source port last used with an ejected or removed server is answered at once
# by another server. The same holds for persistent clients and UDP flows. A healthy server keeps its
# reused ports.
# lab: --both-kernels
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/spread.sh"

director=$(holder)
URL=http://$VIP/
# request PORT: requests $URL from this source port. Sets $SERVER, $TOOK_MS and $STATUS (curl's).
request() {
  local answer
  answer=$(on c curl -s --max-time 5 --local-port "$1" -w ' %{time_total}' "$URL")
  STATUS=$?
  read -r SERVER SECONDS_TAKEN <<<"$(tr '\n' ' ' <<<"$answer")"
  TOOK_MS=$(awk -v s="${SECONDS_TAKEN:-$SERVER}" 'BEGIN { printf "%d", s * 1000 }')
}
# by_udp PORT: prints the server that answers a datagram from this source port within a second.
by_udp() {
  on c perl -MIO::Socket::INET -e '
    my $socket = IO::Socket::INET->new(PeerAddr => $ARGV[0], PeerPort => 5300, LocalPort => $ARGV[1], Proto => "udp") or die $!;
    $socket->send("x"); my ($ready, $text) = ""; vec($ready, fileno($socket), 1) = 1;
    print $text if select($ready, undef, undef, 1) && defined $socket->recv($text, 99)' "$VIP" "$1"
}
# entries SERVER: counts the director's connections and persistence templates for SERVER. has
# SERVER: true if it is in the table.
entries() { on "$director" ipvsadm -Lnc | awk -v to="$(address "$1"):" 'index($NF, to) == 1' | wc -l; }
has() { on "$director" ipvsadm -Ln | grep -q -- "-> $(address "$1"):"; }
has_weight() { on "$director" ipvsadm -Sn | grep -q -- "-r $(address "$1"):.* -w [1-9]"; }

# ports_of SERVER FIRST: tries source ports from FIRST up until three reach SERVER, and stores those
# in $PORTS.
ports_of() {
  local port
  PORTS=()
  for ((port = $2; port < $2 + 30 && ${#PORTS[@]} < 3; port++)); do
    request $port
    if [ "$STATUS" = 0 ] && [ "$SERVER" = "$1" ]; then PORTS+=("$port"); fi
  done
  [ ${#PORTS[@]} = 3 ] || give_up "$1 answered only ${#PORTS[@]} of 30 requests"
}
# reuse WHAT SERVER: sends another request from each of $PORTS.
reuse() {
  local port slowest=0 failed=0 same=0
  for port in "${PORTS[@]}"; do
    request "$port"
    [ "$STATUS" = 0 ] || failed=$((failed + 1))
    if [ "$SERVER" = "$2" ]; then same=$((same + 1)); fi
    if [ "$TOOK_MS" -gt $slowest ]; then slowest=$TOOK_MS; fi
  done
  expect_eq "$1_failed" $failed 0
  expect_le "$1_slowest_ms" $slowest 100
  expect_eq "answers of $2 then" $same 0
}

expect_eq "the IPVS settings of $director" "$(on "$director" sysctl -n net.ipv4.vs.{expire_nodest_conn,conn_reuse_mode} | tr '\n' ' ')" "1 1 "

{
  cat "$LVS_LAB_CLUSTER"
  for kind in 'again:port = 7\npersistence = {}\n[service.check]\ntype = "tcp"' \
    'flows:protocol = "udp"\nport = 5300\n[service.check]\ntype = "udp"\nsteps = [{ send = "?" }, { expect = "^r[123]" }]'; do
    service "${kind%%:*}" "$VIP" rr
    printf '%b\n' "${kind#*:}"
    for n in 1 2 3; do printf '[[service.server]]\nname = "r%d"\naddress = "10.0.0.2%d"\n' $n $n; done
  done
} >"$SCRATCH/three.toml"
for server in r1 r2 r3; do start answer-$server on $server perl "$SCRATCH/answer.pl" $server "udp,$VIP,5300" "udp,$(address $server),5300"; done
sleep 0.5
show_output on d1 lvs-agent apply --prune "$SCRATCH/three.toml"
expect "every server of three services is in" wait_until 20 all_in 9

# Eject the server that persistence has chosen for the client.
URL=http://$VIP:7/
request 22000
kept=$SERVER
request 22001
expect_eq "the server for a returning client" "$SERVER" "$kept"
for ((flow = 23000; flow < 23010; flow++)); do if [ "$(by_udp $flow)" = "$kept" ]; then break; fi; done
expect_eq "the server for the same UDP port" "$(by_udp $flow)" "$kept"
URL=http://$VIP/
ports_of "$kept" 20000
expect_ge entries "$(entries "$kept")" 6
request "${PORTS[0]}"
expect_eq "the server for a reused port while all are healthy" "$SERVER" "$kept"
cut "$director" "$kept"
expect "$director excludes $kept" wait_until 10 not has_weight "$kept"
reuse after_isolation "$kept"
# Sticky clients first wait out what may be a pause.
moves_sticky_clients() { [ "$(on "$director" sysctl -n net.ipv4.vs.expire_quiescent_template)" = 1 ]; }
expect "its sticky clients are let go" wait_until 5 moves_sticky_clients
URL=http://$VIP:7/ PORTS=(22002 22003 22004)
reuse after_isolation_with_persistence "$kept"
URL=http://$VIP/
# The UDP service's pause began with its own check, which runs up to a second later.
has_flows() { on "$director" ipvsadm -Lnu "$VIP:5300" | grep -q -- "-> $(address "$1"):"; }
expect "its flows are let go" wait_until 1 not has_flows "$kept"
instead=$(by_udp $flow)
expect "by UDP another server answers then: '$instead'" grep -qx "r[123]" <<<"${instead/$kept/}"
# The kernel expires them asynchronously.
none_is_left() { [ "$(entries "$kept")" = 0 ]; }
expect "$kept leaves the table" wait_until 10 not has "$kept"
expect "no entries of $kept are left" wait_until 5 none_is_left
heal
expect "$director sends to $kept again" wait_until 10 sends_to "$director" "$kept"
end answer-r1 answer-r2 answer-r3

ports_of r3 21000
expect "r3 leaves" on r3 lvs-agent leave
expect "$director excludes r3" wait_until 5 not sends_to "$director" r3
reuse after_leave r3

on "$director" sysctl -qw net.ipv4.vs.expire_nodest_conn=0
tuned() { [ "$(on "$director" sysctl -n net.ipv4.vs.{expire_nodest_conn,conn_reuse_mode} | tr '\n' ' ')" = "1 1 " ]; }
expect "settings changed manually are restored" wait_until 3 tuned
expect_le settings_back_ms "$WAITED" 1000
expect "$director leaves" on "$director" lvs-agent leave
expect_eq "the IPVS settings of $director, which has left" "$(on "$director" sysctl -n net.ipv4.vs.{expire_nodest_conn,conn_reuse_mode} | tr '\n' ' ')" "0 1 "
