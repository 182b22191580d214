#!/bin/bash
# With default settings a failed server gets no new clients, with any scheduler, persistence, marks
# and UDP. Its TCP connections last while its machine lives, survive a few seconds of silence, and
# are reset when the machine is gone. A former primary loses them at once.
# lab: --packages nft:nftables -- six services, and four faults that each take seconds
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/spread.sh"
. "$(dirname "$0")/../../lib/vip-probe.sh"

# The checked port is not the one that clients use, like a readiness URL.
READY='check = { type = "http", port = 9000 }'
TCP_PORTS="81 82 83 84 85"
CLIENTS=$(echo 10.0.0.{200..211})
ready() { start "ready-$1" on "$1" web "$1" 9000; }
for client in $CLIENTS; do on c ip addr add "$client/24" dev eth0; done
for server in r1 r2 r3; do
  # shellcheck disable=SC2086
  start web-$server on $server web $server $TCP_PORTS
  start udp-$server on $server perl "$SCRATCH/answer.pl" $server "udp,$VIP,53"
  ready $server
done
for director in d1 d2; do
  on $director nft "add table ip marks; add chain ip marks pre { type filter hook prerouting priority mangle; };
    add rule ip marks pre ip daddr $VIP tcp dport 85 meta mark set 7"
done
apply < <(
  group "\"$VIP\""
  service plain 'port = 81' 'scheduler = "rr"' "$READY"
  service sticky 'port = 82' 'scheduler = "rr"' 'persistence = { timeout = "5m" }' "$READY"
  service source-hash 'port = 83' 'scheduler = "sh"' "$READY"
  service maglev 'port = 84' 'scheduler = "mh"' "$READY"
  service marked 'mark = 7' 'scheduler = "rr"' 'vip_probe = false' "$READY"
  service dns 'protocol = "udp"' 'port = 53' 'scheduler = "rr"' "$READY"
)
in_state() { [ "$(status d1 "[.services[].servers[] | select(.name == \"$1\") | .state == \"in\"] | unique | @csv")" = "$2" ]; }
is_full() { in_state r1 true && in_state r2 true && in_state r3 true; }
wait_until 20 is_full || give_up "the pools are not full"

# hold PORT [EVERY_MS]: one connection from each client address. held_result PORT: ends them.
hold() { start "hold-$1" on c probe tcp "$VIP:$1" --connections 12 --from "${CLIENTS// /,}" --every "${2:-200}" --timeout 30000 --for 300; }
held_result() { end "hold-$1" && collect "hold-$1"; }
connections_to() { on "$(holder)" ipvsadm -Lnc | grep -c "ESTABLISHED.* $(address "$1"):$2$"; }
# new_clients PORT: the servers that answer one request from each client address.
new_clients() { for client in $CLIENTS; do on c curl -s -m 1 --interface "$client" "http://$VIP:$1/" || echo failed; done | sort -u | xargs; }
# flows: the servers that answer three UDP flows.
flows() { on c perl -MIO::Socket::INET -e 'alarm 2; for (7001 .. 7003) {
  my $s = IO::Socket::INET->new(Proto => "udp", LocalPort => $_, PeerAddr => "$ARGV[0]:53"); $s->send("x"); $s->recv(my $a, 99); print $a }' "$VIP" | sort -u | xargs; }

echo "== A failing check on a living machine"
for port in $TCP_PORTS; do hold "$port"; done
sleep 1
for port in $TCP_PORTS; do expect_ge "connections_to_r1.$port" "$(connections_to r1 "$port")" 1; done
expect_eq "the servers of the UDP flows" "$(flows)" "r1 r2 r3"
end ready-r1
expect "r1 leaves the rotation" wait_until 5 in_state r1 false
sleep 0.5
for port in ${TCP_PORTS/82/}; do expect_eq "port $port: the servers of new clients" "$(new_clients "$port")" "r2 r3"; done
expect_eq "the servers of sticky clients, in case the failure passes" "$(new_clients 82)" "r1 r2 r3"
sleep 3
expect_eq "the servers of sticky clients afterwards" "$(new_clients 82)" "r2 r3"
# The first datagram of a flow may only expire its entry.
flows >/dev/null
expect_eq "the servers of the same UDP flows" "$(flows)" "r2 r3"
sleep 12
for port in $TCP_PORTS; do held_result "$port" && expect_eq "port $port: living connections" "$(value alive "$LINE")" 12; done
ready r1
expect "r1 returns" wait_until 10 is_full
expect_eq "expire_quiescent_template afterwards" "$(on "$(holder)" sysctl -n net.ipv4.vs.expire_quiescent_template)" 0

echo "== Five seconds of silence"
hold 81 && sleep 1
cut r2 && sleep 5 && heal
expect "r2 returns" wait_until 15 is_full
sleep 8
held_result 81 && expect_eq "living connections" "$(value alive "$LINE")" 12

echo "== A switch of the primary"
end ready-r2 ready-r3
primary() { service db 'port = 81' 'check = { type = "tcp", port = 9000, selects_role = true }'; }
cp "$SCRATCH/cluster.toml" "$SCRATCH/pools.toml"
apply < <(group "\"$VIP\"" && primary)
ratings() { [ "$(status d1 '[.services[].servers[].verdict] | join(" ")')" = "$1" ]; }
expect "r2 and r3 are standbys" wait_until 10 ratings "up standby standby"
expect "they raise no warning" wait_until 10 on d1 lvs-agent health
hold 81 && sleep 1
end ready-r1
expect "no server has the role" wait_until 5 ratings "standby standby standby"
sleep 1
expect_eq "writers reach no standby" "$(new_clients 81)" failed
ready r2
expect "r2 has the role" wait_until 10 ratings "standby up standby"
sleep 1
held_result 81 && expect_eq "connections to the former primary" "$(value alive "$LINE")" 0
expect_eq "the server of new writers" "$(new_clients 81)" r2
ready r1
POLL=1 expect "a former primary that returns as one is reported" wait_until 25 problem r3 'r1 claims the role too'
expect_eq "the server of writers beside it" "$(new_clients 81)" r2

echo "== A machine that is gone"
ready r3
apply <"$SCRATCH/pools.toml"
expect "the pools are full" wait_until 20 is_full
# The client has the first rule of firewalld and ufw.
on c nft 'table ip firewall { chain input { type filter hook input priority 0; ct state invalid drop; }; }'
hold 81 && hold 82 60000 && sleep 1
busy=$(connections_to r3 81) idle=$(connections_to r3 82)
expect "r3 has busy and idle connections" [ $((busy * idle)) -gt 0 ]
power-off r3
sleep 11
held_result 81 && expect_eq "busy connections that were reset" "$(value reset "$LINE")" "$busy"
held_result 82 && expect_eq "idle connections that were reset" "$(value reset "$LINE")" "$idle"
