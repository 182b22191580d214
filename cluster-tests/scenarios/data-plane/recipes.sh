#!/bin/bash
# Clients get what the recipes for schedulers, a backup server, DNS and sticky sessions promise.
# lab: --packages unbound:unbound,dig:bind9-dnsutils
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/manual.sh"

POLL=0.5
for n in {201..204}; do on c ip addr add "10.0.0.$n/24" dev eth0; done
# Prints the servers of each of four clients, as in "r1 r2 r1 r1+r2".
servers_by_client() {
  local n port
  for n in {201..204}; do
    for port in ${PORTS:-80}; do fetch "$VIP:$port" --interface "10.0.0.$n"; done | sort -u | paste -sd +
  done | xargs
}
clients_stick() { [[ $(servers_by_client) =~ ^(r[12] ?){4}$ ]]; }
shares() { fetch | sort | uniq -c | xargs; }
schedule() { show_output on d1 sh -c "$(example services Choose sh | sed "s/=rr/=$1/")" || give_up "$1 is refused"; }

echo "== Schedulers"
apply_services < <(example services Choose toml)
# VIP probes take turns too, so a round may have to be repeated.
expect "wrr follows the weights" wait_until 10 gives "6 r1 2 r2" shares
schedule rr
expect "rr ignores them" wait_until 10 gives "4 r1 4 r2" shares
schedule fo
expect "fo uses the heaviest server" gives r1 fetch
schedule mh
expect "mh gives each client one server" clients_stick
on d1 lvs-agent drain web1
expect "its fallback avoids a drained server" wait_until 5 gives "r2 r2 r2 r2" servers_by_client
on d1 lvs-agent enable web1

echo "== A backup server"
apply_services < <(example server-failures 'A backup' toml)
expect "the backup waits" wait_until 10 gives "r1 r2" fetch
crash-web r1
expect "it waits while one server is left" wait_until 10 gives "8 r2" shares
crash-web r2
expect "it serves when both have failed" wait_until 10 gives "8 r3" shares
start-web r1 && start-web r2
expect "clients return" wait_until 15 gives "r1 r2" fetch

echo "== DNS"
for host in r1 r2; do
  printf '%s\n' server: "interface: $VIP" "interface: $(address $host)" 'access-control: 10.0.0.0/24 allow' \
    'chroot: ""' 'username: ""' 'pidfile: ""' "local-data: 'example.org A $(address $host)'" >"$SCRATCH/$host.conf"
  start dns-$host on $host unbound -d -c "$SCRATCH/$host.conf"
done
apply_services < <(example services 'DNS on' toml)
flows() { for port in "$@"; do on c dig +short +time=1 +tries=1 -b "$(address c)#$port" "@$VIP" example.org; done; }
# queries LINES: runs these lines of the page's commands three times.
queries() { for _ in 1 2 3; do on c sh -c "$(example services 'DNS on' sh | sed -n "$1p")"; done; }
expect "both servers answer by UDP" wait_until 10 gives "10.0.0.21 10.0.0.22" flows 700{1..4}
expect "both servers answer by TCP" wait_until 10 gives "10.0.0.21 10.0.0.22" queries /+tcp/
end dns-r1
expect "the same flows leave the dead server" wait_until 8 gives 10.0.0.22 flows 700{1..4}
expect "so do new queries by both protocols" wait_until 8 gives 10.0.0.22 queries /dig/
end dns-r2

echo "== Sticky sessions across ports"
for host in d1 d2; do example services Persistence text | on $host nft -f -; done
for host in r1 r2; do start https-$host on $host web $host 443; done
apply_services < <(example services Persistence toml)
PORTS='80 443' expect "each client has one server on both ports" clients_stick
end https-r1 https-r2
for host in d1 d2; do on $host nft delete table inet web-mark; done

echo "== Sticky sessions"
apply_services < <(example services Sticky toml)
wait_until 40 both sends_to r1 && wait_until 40 both sends_to r2 || give_up "the servers do not return"
expect "each client has one server" clients_stick
before=$(servers_by_client)
expect "both servers have clients" gives "r1 r2" xargs -n 1 <<<"$before"
on d1 lvs-agent drain web1 && sleep 1
expect_eq "servers during a drain" "$(servers_by_client)" "$before"
on d1 lvs-agent enable web1
crash-web r1
expect "clients leave a failed server" wait_until 10 gives "r2 r2 r2 r2" servers_by_client
start-web r1
wait_until 40 both sends_to r1 || give_up "r1 does not return"
# From here on, a director that had forgotten the clients would send half of them to r1.
expect_eq "servers after its return" "$(servers_by_client)" "r2 r2 r2 r2"
expect "the VIP moves" on d1 lvs-agent switchover web --wait
expect_eq "servers after a switchover" "$(servers_by_client)" "r2 r2 r2 r2"
sleep 4
power-off "$(holder)"
wait_until 5 serves_client || give_up "no failover"
expect_eq "servers after a failover" "$(servers_by_client)" "r2 r2 r2 r2"
