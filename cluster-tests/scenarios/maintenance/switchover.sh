#!/bin/bash
# `switchover` moves the VIP between directors. `maintenance on` evacuates the holder, which stays
# in maintenance across an agent restart and a reboot. No request fails or waits longer than 10 ms.
# lab: --timeout 1800 -- it moves the VIP repeatedly, forty times in the long form
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/phases.sh"

# moves FILTER: queries the first move in the command's JSON output.
moves() { jq -r ".moves[0] | $1" "$SCRATCH/last-output"; }
# switch FROM TO ASKED: runs the switchover on ASKED, which may be any director.
switch() { show_output on "$3" lvs-agent switchover web --to "$2" --json && [ "$(moves '"\(.from) \(.to)"')" = "$1 $2" ]; }
measured() { # NAME: outage_of has already recorded the outage
  keep "$1.failed" "$(value failed "$LINE")"
  keep "$1.reported_us" "$(moves .outage_us)"
}

wait_healthy
# The output reports how many open connections are carried over.
carries() { [ "$(moves '.connections | "\(.known) of \(.open)"')" = "$1" ]; }
{ cat "$LVS_LAB_CLUSTER" && printf '\n[ipvs]\nsync = false\n'; } >"$SCRATCH/unsynced.toml"
expect "connection sync is turned off" show_output on d1 lvs-agent apply "$SCRATCH/unsynced.toml"
director=$(holder)
successor=$(other "$director")
start lost on c probe tcp "$VIP:80" --every 500 --for 3
sleep 1
show_output on d1 lvs-agent switchover web --to "$successor" --json
expect "without sync a connection is carried over too" carries "1 of 1"
collect lost
expect "connection sync is turned on" show_output on d1 lvs-agent apply "$LVS_LAB_CLUSTER"
start kept on c probe tcp "$VIP:80" --every 500 --for 20
sleep 9
expect_eq "synced connections according to explain" "$(on r1 lvs-agent explain web --json | jq -r '.[0].next_holder | "\(.known) of \(.open) known to \(.node)"')" "1 of 1 known to $director"
show_output on d1 lvs-agent switchover web --to "$director" --wait --json
expect "with sync a connection is carried over" carries "1 of 1"
collect kept
expect_eq "that connection" "$(value end "$LINE")" alive

for ((n = 1; n <= TIMES; n++)); do
  director=$(holder)
  successor=$(other "$director")
  if [ $((n % 2)) = 0 ]; then requester=$director; else requester=$successor; fi
  outage_of switchover $n 75 3 switch "$director" "$successor" "$requester"
  measured switchover
  holds "$successor" || give_up "the VIP is not on $successor"
done
expect_eq "the confirming nodes" "$(moves '.confirmed_by | sort | join(" ")')" "d1 d2"
sleep 5
expect "the VIP stays where it was moved" holds "$successor"
show_output on r1 lvs-agent explain web
explains() { grep -qE "$1" <(tr -s ' \n' ' ' <"$SCRATCH/last-output"); }
expect "explain shows the holder and the candidates on any node" explains "VIP group web: active on $successor reason lease granted by a majority .* $director can take over"
expect "and why it has moved" explains "moved from $director to $successor by an administrator on $requester"

refused "an unknown group" "no VIP group is named db: known groups: web" on d1 lvs-agent switchover db
refused "a real server as the holder" "r1 is not a director" on d1 lvs-agent switchover web --to r1
refused "a switchover on a real server" "only directors can change the cluster" on r1 lvs-agent switchover web
refused "a director that holds nothing, without a group" "no VIP group is active on .*: name the group" on "$(other "$successor")" lvs-agent switchover
show_output on d1 lvs-agent switchover web --to "$successor"
expect "a move to the current holder is not an error" grep -q "web is already on $successor" "$SCRATCH/last-output"

# Evacuate the holder, alternately from the other director and from the holder itself.
empty() { show_output on "$2" lvs-agent maintenance on "$1" --json && [ "$(moves .from)" = "$1" ]; }
in_maintenance() { [ "$(status "$2" ".nodes[] | select(.name == \"$1\") | .maintenance_since_unix_s != null")" = true ]; }
could_hold() { [ "$(status "$1" ".vips[0].could_hold | index(\"$1\") != null")" = true ]; }
for ((n = 1; n <= TIMES; n++)); do
  director=$(holder)
  if [ $((n % 2)) = 0 ]; then requester=$director; else requester=$(other "$director"); fi
  outage_of maintenance $n 75 3 empty "$director" "$requester"
  measured maintenance
  holds "$(other "$director")" || give_up "the VIP is not on the other director"
  [ "$n" = "$TIMES" ] || show_output on "$requester" lvs-agent maintenance off "$director" --wait || give_up "$director is not back"
done
successor=$(other "$director")
expect "status shows it on another node" in_maintenance "$director" r1
refused "the last director" "no other director can take VIP group web from $successor now: $director: in maintenance" on "$successor" lvs-agent maintenance on

stop-agent "$director" && start-agent "$director"
expect "its agent is back" wait_until 20 sees_all "$director"
expect "it is still in maintenance" in_maintenance "$director" "$director"
refuses_it() { ! show_output on "$successor" lvs-agent switchover web --to "$director" && grep -q "$director cannot take VIP group web now: in maintenance" "$SCRATCH/last-output"; }
expect "a switchover to it is refused, with the reason" wait_until 5 refuses_it
expect "the VIP is where it was" holds "$successor"
power-off "$director" && power-on "$director"
kept_empty() { sees_all "$director" && in_maintenance "$director" "$director"; }
expect "it stays in maintenance after a reboot" wait_until 30 kept_empty
stop-agent "$successor"
sleep 3
expect "it takes no VIP, even as the last director" not held
start-agent "$successor"
expect "the other one has it again" wait_until 20 holds "$successor"
wait_healthy

expect "it is back in service" show_output on "$director" lvs-agent maintenance off --wait
expect "it could hold the VIP" could_hold "$director"
start watch watch-holders --every 2 --arp-every 2 --for 5
outage_of back 1 75 3 switch "$successor" "$director" "$successor"
expect "it holds the VIP" holds "$director"
collect watch
# Both kernels briefly have the VIP so that no packet is lost, but only one answers ARP.
expect_eq "time without a holder (ms)" "$(value unheld_ms "$LINE")" 0
expect_eq "most MACs that answer ARP" "$(value arp_macs_max "$LINE")" 1

# The target is down when the command starts, and returns while it waits.
stop-agent "$successor"
start waiting on "$director" lvs-agent switchover web --to "$successor" --wait --json
sleep 1
start-agent "$successor"
expect "a switchover waits for a director that is just coming back" collect waiting
expect "that director has the VIP" wait_until 2 holds "$successor"
wait_healthy

# Maintenance drains a real server. A server that was already drained stays drained afterwards.
drained() { [ "$(status d1 '[.services[0].servers[] | select(.maintenance.state == "drained") | .name] | join(" ")')" = "$1" ]; }
show_output on d1 lvs-agent drain r2
expect "a real server drains itself" show_output on r1 lvs-agent maintenance on --wait
expect "it is drained" wait_until 5 drained "r1 r2"
show_output on d1 lvs-agent maintenance on r2
show_output on d1 lvs-agent maintenance off r1
show_output on d1 lvs-agent maintenance off r2
expect "the previously drained server stays drained" wait_until 5 drained r2

# With VRRP the next router takes over, and stays although its priority is lower.
sed '/^interface = /a [vip.vrrp]\nvrid = 51\npriorities = { d1 = 200, d2 = 100 }' "$LVS_LAB_CLUSTER" >"$SCRATCH/vrrp.toml"
expect "VRRP is applied" show_output on d1 lvs-agent apply "$SCRATCH/vrrp.toml"
expect "d1 is master" wait_until 15 holds d1
expect "the master yields" wait_until 10 show_output on d2 lvs-agent switchover web --to d2
expect "d2 has the VIP" wait_until 1 holds d2
POLL=2 expect "d1 does not take it back" not wait_until 45 holds d1
stop-agent d1 && start-agent d1
expect "until its agent restarts" wait_until 20 holds d1

summary switchover 10 10
summary switchover.failed 0 0
summary switchover.reported_us 10000 10000
summary maintenance 10 10
summary maintenance.failed 0 0
summary maintenance.reported_us 10000 10000
summary back 10 10
