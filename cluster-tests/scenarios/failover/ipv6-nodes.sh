#!/bin/bash
# IPv6-only nodes form a cluster and serve an IPv6 VIP, which fails over on power loss. Open
# connections survive with an IPv6 sync group and with the default IPv4 group. `verify` passes, and
# a node with an IPv4 address is rejected.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"

V6=2001:db8::100
v6() { echo "2001:db8::$(address "$1" | sed 's/.*[.]//')"; }
only_v6() { on "$1" ip -4 addr flush dev eth0 && add_v6_address "$1"; }
configured() { show_output on "$1" lvs-agent configure --no-service --force --node "$@"; } # HOST OPTION…
have_vip() { local host && for host in d1 d2; do ! on $host ip -o addr show dev eth0 2>/dev/null | grep -q " $V6/" || printf %s $host; done; }
one_has_vip() { [[ $(have_vip) =~ ^d.$ ]]; }
serves_v6() { on c curl -sf -m 0.3 -o /dev/null "http://[$V6]/"; }
# lives GROUP: expects that the connection opened before the power loss is still alive.
lives() { collect live && expect_eq "an open connection synced through $1" "$(value end "$LINE")" alive; }
three_vote() { [ "$(status d1 '.cluster.voters | length')" = 3 ]; }

for host in c d1 d2 r1; do only_v6 $host; done
expect "configure on d1" configured d1 --roles director
expect "it takes the IPv6 address" grep -qF "address $(v6 d1), this machine's only address, on eth0" "$SCRATCH/last-output"
expect "configure on d2, with a seed" configured d2 --roles director --seeds "[$(v6 d1)]"
expect "configure on r1" configured r1 --roles real-server
start-agent d1 d2 r1
for host in d1 d2 r1; do expect "$host answers" wait_until 10 answers $host; done
on d1 lvs-agent init >/dev/null && token=$(token d1 --uses 16 --roles director,real-server,witness)
stagger d2
expect "d2 joins by its seed" show_output on d2 lvs-agent join --token "$token"
stagger r1
expect "r1 joins by an address in brackets" show_output on r1 lvs-agent join "[$(v6 d1)]" --token "$token"
{
  printf '[[vip]]\nname = "web"\naddresses = ["%s"]\ninterface = "eth0"\n' $V6
  printf '[[service]]\nname = "http"\nvip = "web"\nport = 80\n[service.check]\ntype = "http"\n'
  printf '[[service.server]]\nname = "r1"\naddress = "%s"\n[ipvs.sync]\ngroup = "ff02::81"\n' "$(v6 r1)"
} >"$SCRATCH/six.toml"
expect "a IPv6 VIP is applied" show_output on d1 lvs-agent apply "$SCRATCH/six.toml"
expect "it serves" wait_until 20 serves_v6
expect "all three vote" wait_until 30 three_vote
expect "one director has the VIP" one_has_vip
expect "nothing is wrong" wait_until 10 show_output on r1 lvs-agent verify

former=$(have_vip)
start live on c probe tcp "[$V6]:80" --every 40 --for 9
sleep 4
start probe on c probe http "http://[$V6]/" --every 5 --for 4
sleep 1
power-off "$former"
collect probe
expect_le failover_outage_ms "$(value outage_ms "$LINE")" 500
expect_eq "the director with the VIP" "$(have_vip)" "$(other "$former")"
lives ff02::81
# It boots without its address, and the agent waits for it.
power-on "$former"
only_v6 "$former"
expect "the former holder is reachable again" wait_until 30 sees_reachable "$(other "$former")" "$former"
expect "nothing is wrong afterwards" wait_until 30 show_output on r1 lvs-agent verify

# r2 has both families, but its agent.toml names the IPv4 address.
add_v6_address r2
start-agent r2
expect "r2 answers" wait_until 10 answers r2
refused "a node with an IPv4 address" "10\.0\.0\.22 is not in the same address family as 2001:db8::.*all IPv6" on r2 lvs-agent join "$(v6 d1)" --token "$token"

# Without an IPv4 address, the kernel sends to the default group from 0.0.0.0.
sed -i '/^group = /d' "$SCRATCH/six.toml"
expect "the default group is applied" show_output on d1 lvs-agent apply "$SCRATCH/six.toml"
expect "both directors are fit" wait_until 30 fitness_is r1 ''
start live on c probe tcp "[$V6]:80" --every 40 --for 7
sleep 4
power-off "$(have_vip)"
lives 224.0.0.81
