#!/bin/bash
# Servers that fail their check get no clients beside one that passes. A reserve serves only while no
# other server is healthy. Each address family is judged alone, and an unused server is never OK.
# lab: -- four configurations, and a pool that fails in each
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/vip-probe.sh"

READY='check = { type = "http", port = 9000 }'
CLIENTS=$(echo 10.0.0.{200..211})
ready() { start "ready-$1" on "$1" web "$1" 9000; }
for client in $CLIENTS; do on c ip addr add "$client/24" dev eth0; done
for server in r1 r2 r3; do start web-$server on $server web $server 81 82 83 && ready $server; done
# new_clients PORT: the servers that answer one request from each client address.
new_clients() { for client in $CLIENTS; do on c curl -s -m 1 --interface "$client" "http://$VIP:$1/" || echo failed; done | sort -u | xargs; }
# reads FIELD VALUES: the field of r1, r2 and r3 in every service, on the active director.
reads() { [ "$(status "$(holder)" "[.services[] | [.servers[].$1 | tostring] | join(\" \")] | unique[]")" = "$2" ]; }
reports() { status "$1" '.conditions[] | "\(.severity) \(.code) \(.message)"' | grep -q -- "$2"; }

echo "== Two of three servers decline together"
apply < <(group "\"$VIP\"" && service db 'port = 81' 'scheduler = "rr"' "$READY")
wait_until 20 reads state "in in in" || give_up "the pool is not full"
end ready-r1 ready-r2
expect "they are unhealthy" wait_until 10 reads failure "unhealthy unhealthy null"
expect_eq "the server of new clients" "$(new_clients 81)" r3
ready r1 && ready r2

echo "== A reserve"
apply < <(
  group "\"$VIP\""
  service plain 'port = 81' 'scheduler = "rr"' "$READY"
  service source-hash 'port = 82' 'scheduler = "sh"' "$READY" && echo 'backup = true'
  service maglev 'port = 83' 'scheduler = "mh"' "$READY" && echo 'backup = true'
)
expect "a single edit makes a reserve" show_output on d1 lvs-agent server set plain/r3 backup=true --wait
expect_eq "reserves in the export" "$(on d1 lvs-agent export | grep -c 'backup = true')" 3
expect "r3 waits" wait_until 20 eval 'reads state "in in out" && reads in_reserve "false false true"'
expect "it raises no warning" wait_until 10 on d1 lvs-agent health
for port in 81 82 83; do expect_eq "port $port: the servers of new clients" "$(new_clients $port)" "r1 r2"; done
end ready-r1 ready-r2
expect "r3 takes over" wait_until 10 eval 'reads state "out out in" && reads verdict "down down up"'
for port in 81 82 83; do expect_eq "port $port: the server of new clients" "$(new_clients $port)" r3; done
refused "draining the reserve in use" 'loses all its servers' on "$(holder)" lvs-agent drain r3 --strict
start held on c probe tcp "$VIP:81" --connections 4 --every 200 --timeout 30000 --for 300
are_held() { [ "$(on "$(holder)" ipvsadm -Lnc | grep -c "ESTABLISHED *$(address c):.* $(address r3):81$")" = 4 ]; }
wait_until 10 are_held || give_up "r3 has no connections"
ready r1
expect "r1 returns" wait_until 20 reads state "in out out"
for port in 81 82 83; do expect_eq "port $port: the server of new clients then" "$(new_clients $port)" r1; done
end held && collect held
expect_eq "living connections to the reserve" "$(value alive "$LINE")" 4
expect "the reserve lets the last other server drain" show_output on "$(holder)" lvs-agent drain r1 --strict
expect "enable --wait accepts a waiting reserve" show_output on d1 lvs-agent enable r1 r3 --wait

echo "== One address family"
for host in c d1 d2 r1; do add_v6_address $host; done
apply < <(
  group "\"$VIP\", \"2001:db8::100\"" && service dual 'port = 80' "$HTTP"
  printf '[[service.server]]\nname = "six"\naddress = "2001:db8::21"\nnode = "r1"\n'
)
wait_until 20 reads verdict "up up up up" || give_up "the dual-stack pool is not full"
refused "draining the only IPv6 server" 'in rotation at 2001:db8::100' on "$(holder)" lvs-agent drain dual/six --strict
crash-web r1
expect "the outage is critical" wait_until 10 reports r2 '^critical service_down service dual is down over IPv6'
expect "the floor acts on IPv6 alone" wait_until 10 reads state "out in in in"
start-web r1

echo "== A server without a member"
apply < <(group "\"$VIP\"" && service http 'port = 80' && printf '[[service.server]]\nname = "stray"\naddress = "10.0.0.33"\n')
expect "it is a warning" wait_until 10 reports r2 '^warning server_unused server http/stray'
