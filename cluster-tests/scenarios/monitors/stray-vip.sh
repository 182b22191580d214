#!/bin/bash
# A VIP added manually to the standby director or to a server's eth0 is reported and removed at
# once, with backoff if it keeps coming back. A real server may keep it on a dummy interface.
# lab: --gate --both-kernels
. "$(dirname "$0")/../../lib.sh"

expect "the cluster serves at first" wait_until 20 serves
director=$(holder) standby=$(other "$(holder)")
on_eth0() { on "$1" ip -o addr show dev eth0 | grep -q " $VIP/"; }
# Expects that the holder's MAC answers and every server gets requests.
right_mac() {
  on c ip neigh flush dev eth0
  probe_shares probe "http://$VIP/" --every 20 --for 1
  collect probe
  expect_eq "$1: failed requests" "$(value failed "$LINE")" 0
  for server in r1 r2 r3; do expect_ge "$1_requests_$server" "$(requests $server "$LINE")" 5; done
  expect_eq "$1: the MAC that answers for the VIP" "$(on c ip neigh show "$VIP" | sed -n 's/.*lladdr \([^ ]*\).*/\1/p')" \
    "$(on "$director" cat /sys/class/net/eth0/address)"
}
# longest FILE HOST: the longest period (ms) for which the watcher saw the VIP on HOST.
longest() { awk -v host="$2" '{ if (since != "") { if ($1 - since > most) most = $1 - since } since = $2 ~ host ? $1 : "" } END { if (since != "") most = 999999; printf "%d\n", most }' "$1"; }

# put NAME HOST PREFIX: adds the VIP manually and expects its removal.
put() {
  mark
  start watch watch-holders --hosts "$director,$2" --every 2 --no-arp --for 1 --log "$SCRATCH/$1.log"
  sleep 0.2
  on "$2" ip addr add "$VIP/$3" dev eth0 || give_up "$2 does not take the VIP"
  collect watch
  expect_le "$1_found_ms" "$(longest "$SCRATCH/$1.log" "$2")" 100
  expect "$1: the VIP is removed" not on_eth0 "$2"
  expect "$1: the log reports it" logged "removed a VIP that another program added.* interface=\"?eth0\"?" "$2"
  expect "$1: the status of $2 reports it" wait_until 3 problem "$2" "removed $VIP of VIP group web from eth0: another program added it"
  right_mac "$1"
}
put standby "$standby" 32
put standby_with_subnet "$standby" 24
put server r1 32
put server_with_subnet r1 24
expect "r1 keeps the VIP on lo" vip_on_lo r1

own_problems() { status "$1" ".conditions[] | select(.node == \"$1\" and .severity != \"info\") | .message"; }
# Older guides put a real server's VIP on a dummy interface. It stays there, since the server does
# not answer ARP for it. A director would answer, so there it is removed.
on_dummy() { on "$1" ip -o addr show dev old0 | grep -q " $VIP/32 "; }
for host in r1 "$standby"; do on "$host" sh -c "ip link add old0 type dummy && ip link set old0 up && ip addr add $VIP/32 dev old0"; done
expect "the VIP on a dummy interface of $standby is removed" wait_until 3 not on_dummy "$standby"
sleep 1
expect "that of r1, a real server, stays" on_dummy r1
expect "r1's status does not report it" eval '! own_problems r1 | grep -q old0'
expect "it is not mistaken for r1's own address" not problem d1 "is the address of r1"
right_mac dummy
on r1 ip link del old0
expect "$director holds the VIP" holds "$director"
expect_eq "problems of $director" "$(own_problems "$director")" ""
expect "it reports the strays of the standby" problem "$director" "^on $standby: removed .* another program added it"

# At startup the VIP is the primary address of the subnet, and the server's own address is
# secondary.
stop-agent r3
on r3 sh -c "ip addr flush dev eth0 && ip addr add $VIP/24 dev eth0 && ip addr add $(address r3)/24 dev eth0"
expect "r3 has the VIP while no agent runs there" on_eth0 r3
mark
start-agent r3
expect "it is removed when the agent starts" wait_until 10 not on_eth0 r3
expect "r3 keeps its own address" on r3 sh -c "ip -o addr show dev eth0 | grep -q ' $(address r3)/24 '"
expect "the log reports it" logged "removed a VIP that another program added" r3
expect "the cluster serves again" wait_until 20 serves
right_mac at_start

# Another program keeps adding it back.
mark
(
  until [ -e "$SCRATCH/enough" ]; do
    on_eth0 r2 || on r2 ip addr add "$VIP/32" dev eth0
    sleep 0.1
  done
) &
contest=$!
sleep 4
expect "status reports that it recurs" wait_until 2 problem r2 "another program keeps adding $VIP of VIP group web to eth0"
log=$LVS_LAB_LOG/r2.agent.log
times=$(tail -n +$((${MARK[$log]} + 1)) "$log" | grep -cE "removed a VIP that another program added|keeps adding the VIP; removed it")
expect_ge removals_in_4_s "$times" 6
expect_le removals_in_4_s "$times" 10
expect "so does the log" logged "another program keeps adding the VIP" r2
touch "$SCRATCH/enough"
wait $contest
POLL=0.25 expect "the last one is removed, too" wait_until 20 not on_eth0 r2
