#!/bin/bash
# An IPv6 and an IPv4 VIP both serve with every forwarding method, fail over together, and are not
# advertised by real servers. Without quorum, a director checks that the VIP is unused before it
# takes it.
# lab: --gate -- it tests every forwarding method
. "$(dirname "$0")/../../lib.sh"

V6=2001:db8::100
for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
# file METHOD-KEYS: each machine is a server in both families.
file() {
  printf '[[vip]]\nname = "web"\naddresses = ["%s", "%s"]\ninterface = "eth0"\n' "$VIP" $V6
  printf '[[service]]\nname = "http"\nvip = "web"\nport = 80\nscheduler = "rr"\n%b\n[service.check]\ntype = "http"\ninterval = "500ms"\n' "$1"
  for n in 1 2 3; do
    printf '[[service.server]]\nname = "r%d"\naddress = "10.0.0.2%d"\n' $n $n
    printf '[[service.server]]\nname = "r%d-v6"\naddress = "2001:db8::2%d"\nnode = "r%d"\n' $n $n $n
  done
}
in_pool() { [ "$(status d1 '[.services[0].servers[] | select(.state == "in")] | length')" = "$1" ]; }
answers_v6() { for _ in 1 2 3 4 5 6; do on c curl -sf -m 0.3 -o /dev/null "http://[$V6]/" || return; done; }
answers_both() { answers_v6 && answers_to_client; }
answers_to_client() { for _ in 1 2 3 4 5 6; do on c curl -sf -m 0.3 -o /dev/null "http://$VIP/" || return; done; }

file 'forward = "dr"' >"$SCRATCH/dr.toml"
expect "the cluster serves at first" wait_until 20 serves
expect "a file with both families is applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/dr.toml"
expect "six servers are in rotation" wait_until 15 in_pool 6
expect "both VIPs serve" wait_until 10 answers_both
expect_eq "problems of the holder" "$(status "$(holder)" '.problems[]')" ""
expect_eq "why the holder's kernel has no fence" "$(status "$(holder)" .no_fence)" null
sed 's/^type = "http"$/type = "ping"/' "$SCRATCH/dr.toml" >"$SCRATCH/ping.toml"
expect "a server answers a ping by IPv6" show_output on d1 lvs-agent check "$SCRATCH/ping.toml" r1-v6
expect "the check was a ping" grep -qE '^http/r1-v6 .*passed .* responded$' "$SCRATCH/last-output"
# Only the holder answers neighbour solicitations for the VIP.
on c ip -6 neigh flush dev eth0
on c ping -6 -c 1 -W 1 $V6 >/dev/null
mac() { on "$1" cat /sys/class/net/eth0/address; }
neighbour() { on c ip -6 neigh show $V6 | sed -n 's/.*lladdr \([^ ]*\).*/\1/p'; }
expect_eq "the MAC that answers for the VIP" "$(neighbour)" "$(mac "$(holder)")"
former=$(holder)
start four on c probe http "http://$VIP/" --every 5 --for 3
start six on c probe http "http://[$V6]/" --every 5 --for 3
sleep 1
power-off "$former"
collect four
expect_le "outage of IPv4 (ms)" "$(value outage_ms "$LINE")" 350
collect six
expect_le "outage of IPv6 (ms)" "$(value outage_ms "$LINE")" 350
expect_eq "the client's neighbour is the new holder" "$(neighbour)" "$(mac "$(other "$former")")"
power-on "$former"
add_v6_address "$former"
could() { status d1 '.vips[0].could_hold | join(" ")' | grep -qw "$1"; }
expect "the former holder could hold them again" wait_until 30 could "$former"
is_fit() { [ "$(status d1 '.vips[0].less_fit | length')" = 0 ]; }
expect "the former holder is not degraded" wait_until 30 is_fit

# Guard and worker die together: the fence blocks the VIP when the lease expires.
victim=$(holder)
start six on c probe http "http://[$V6]/" --every 5 --for 3
sleep 1
# shellcheck disable=SC2046
kill -9 $(agent-pids "$victim" | awk '{ print $2 }')
collect six
expect_le "outage of IPv6 when guard and worker are killed (ms)" "$(value outage_ms "$LINE")" 350
start-agent "$victim"
expect "the killed agent is back" wait_until 30 sees_reachable "$(other "$victim")" "$victim"

expect "and could hold the VIPs again" wait_until 30 could "$victim"

# A switchover loses nothing: the former holder still forwards late packets, but no longer
# advertises the VIPs.
start six on c probe http "http://[$V6]/" --every 5 --for 3
sleep 1
expect "they are moved back" show_output on d1 lvs-agent switchover web --to "$victim" --wait
collect six
expect_le "outage of IPv6 when they are moved (ms)" "$(value outage_ms "$LINE")" 50
expect_eq "failed requests then" "$(value failed "$LINE")" 0
expect_eq "the client's neighbour then" "$(neighbour)" "$(mac "$victim")"

# by NAME KEYS METHOD: tests both families with this method. It waits for METHOD in IPVS, since the
# old configuration would also serve.
by() {
  file "$2" >"$SCRATCH/$1.toml"
  expect "$1 is applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/$1.toml"
  forwards() { [ "$(on "$(holder)" ipvsadm -Ln | awk -v method="$3" '$1 == "->" && $3 == method' | wc -l)" -ge 6 ] && in_pool 6; }
  expect "$1: the holder forwards to six servers like that" wait_until 15 forwards "$@"
  expect "$1: both VIPs serve" wait_until 15 answers_both
}
by tunnels 'forward = "tun"' Tunnel
by nat 'forward = "nat"' Masq
by nat-from-director 'forward = "nat"\nsource_nat = true' Masq

# Without quorum, a director probes by neighbour discovery before it takes a VIP. No director takes
# it while the client has it.
printf '[[vip]]\nname = "web"\naddresses = ["%s"]\ninterface = "eth0"\n' $V6 >"$SCRATCH/alone.toml"
expect "a IPv6 VIP alone is applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/alone.toml"
have_v6() { local host && for host in d1 d2; do ! on $host ip -o addr show dev eth0 | grep -q " $V6/" || printf %s $host; done; }
one_has_v6() { [[ $(have_v6) =~ ^d.$ ]]; }
five_vote() { [ "$(status d1 '.cluster.voters | length')" = 5 ]; }
expect "a director has it" wait_until 10 one_has_v6
five_voters
expect "five nodes vote" wait_until 30 five_vote
claim_v6 c $V6/128
for server in r1 r2 r3; do power-off $server; done
sleep 3
expect_eq "directors that take the VIP which another machine has" "$(have_v6)" ""
on c ip addr del $V6/128 dev eth0
expect "a director takes it once the other machine releases it" wait_until 5 one_has_v6
sleep 1
expect "and one alone has it" one_has_v6
expect_eq "in fallback mode" "$(status "$(have_v6)" '.vips[0].mode')" fallback
