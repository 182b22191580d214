#!/bin/bash
# `switchover` moves the VIP between directors, and `maintenance on` empties its holder, which stays empty when its agent or its machine is restarted: no request fails, no client waits longer than 10 ms.
# lab: --timeout 1800 -- moves the VIP again and again, in the long form forty times
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/lib/phases.sh"

# moves FILTER: what the command has said of the first move.
moves() { jq -r ".moves[0] | $1" "$SCRATCH/said"; }
# switch FROM TO ASKED: the director that is asked may be any.
switch() { said on "$3" lvs-agent switchover web --to "$2" --json && [ "$(moves '"\(.from) \(.to)"')" = "$1 $2" ]; }
measured() { # NAME: the client's outage was kept already
  keep "$1.failed" "$(value failed "$LINE")"
  keep "$1.told_us" "$(moves .outage_us)"
}

be_whole
# The report tells whether an open connection lives on.
carries() { [ "$(moves '.connections | "\(.known) of \(.open)"')" = "$1" ]; }
director=$(holder)
successor=$(other "$director")
start lost on c probe tcp "$VIP:80" --every 500 --for 3
sleep 1
said on d1 lvs-agent switchover web --to "$successor" --json
expect "without sync a connection is carried over too" carries "1 of 1"
join_line lost
{ cat "$LVS_LAB_CLUSTER" && printf '\n[ipvs.sync]\n'; } >"$SCRATCH/synced.toml"
expect "directors tell each other of connections" said on d1 lvs-agent apply "$SCRATCH/synced.toml"
start kept on c probe tcp "$VIP:80" --every 500 --for 20
sleep 9
expect_eq "what any node explains of it" "$(on r1 lvs-agent explain web --json | jq -r '.[0].next_holder | "\(.known) of \(.open) known to \(.node)"')" "1 of 1 known to $director"
said on d1 lvs-agent switchover web --to "$director" --wait --json
expect "one that it knows is, too" carries "1 of 1"
join_line kept
expect_eq "that connection" "$(value end "$LINE")" alive
expect "they do not any more" said on d1 lvs-agent apply "$LVS_LAB_CLUSTER"

for ((n = 1; n <= TIMES; n++)); do
  director=$(holder)
  successor=$(other "$director")
  if [ $((n % 2)) = 0 ]; then asked=$director; else asked=$successor; fi
  outage_of switchover $n 75 3 switch "$director" "$successor" "$asked"
  measured switchover
  holds "$successor" || give_up "the VIP is not on $successor"
done
expect_eq "who confirms it" "$(moves '.confirmed_by | sort | join(" ")')" "d1 d2"
sleep 5
expect "the VIP stays where it was moved" holds "$successor"
said on r1 lvs-agent explain web
explains() { grep -qE "$1" <(tr -s ' \n' ' ' <"$SCRATCH/said"); }
expect "any node explains who holds it, and who could" explains "VIP group web: held by $successor why a majority .* $director could take it"
expect "and why it has moved" explains "moved from $director to $successor by an administrator on $asked"

refused "a group that is not there" "no VIP group is called db: there are web" on d1 lvs-agent switchover db
refused "a real server as the holder" "r1 is no director" on d1 lvs-agent switchover web --to r1
refused "a move that a real server asks for" "only directors change the cluster" on r1 lvs-agent switchover web
refused "a director that holds nothing, without a group" "holds no VIP group: name the one" on "$(other "$successor")" lvs-agent switchover
said on d1 lvs-agent switchover web --to "$successor"
expect "what is there already is no error" grep -q "web is on $successor already" "$SCRATCH/said"

# Its holder is emptied, asked from the other director and on the node itself.
empty() { said on "$2" lvs-agent maintenance on "$1" --json && [ "$(moves .from)" = "$1" ]; }
in_maintenance() { [ "$(status "$2" ".nodes[] | select(.name == \"$1\") | .maintenance_since_unix_s != null")" = true ]; }
could_hold() { [ "$(status "$1" ".vips[0].could_hold | index(\"$1\") != null")" = true ]; }
for ((n = 1; n <= TIMES; n++)); do
  director=$(holder)
  if [ $((n % 2)) = 0 ]; then asked=$director; else asked=$(other "$director"); fi
  outage_of maintenance $n 75 3 empty "$director" "$asked"
  measured maintenance
  holds "$(other "$director")" || give_up "the VIP is not on the other director"
  [ "$n" = "$TIMES" ] || said on "$asked" lvs-agent maintenance off "$director" --wait || give_up "$director is not back"
done
successor=$(other "$director")
expect "status shows it on another node" in_maintenance "$director" r1
refused "the last director" "no other director can take VIP group web from $successor now: $director: in maintenance" on "$successor" lvs-agent maintenance on

stop-agent "$director" && start-agent "$director"
expect "its agent is back" wait_until 20 sees_all "$director"
expect "it is in maintenance still" in_maintenance "$director" "$director"
refuses_it() { ! said on "$successor" lvs-agent switchover web --to "$director" && grep -q "$director cannot take VIP group web now: in maintenance" "$SCRATCH/said"; }
expect "a switchover to it is refused, and why is said" wait_until 5 refuses_it
expect "the VIP is where it was" holds "$successor"
power-off "$director" && power-on "$director"
kept_empty() { sees_all "$director" && in_maintenance "$director" "$director"; }
expect "its machine was off, and it is in maintenance all the same" wait_until 30 kept_empty
stop-agent "$successor"
sleep 3
expect "it takes nothing, though nobody else is there" not held
start-agent "$successor"
expect "the other one has it again" wait_until 20 holds "$successor"
be_whole

expect "it is back in service" said on "$director" lvs-agent maintenance off --wait
expect "it could hold the VIP" could_hold "$director"
start watch watch-holders --every 2 --arp-every 2 --for 5
outage_of back 1 75 3 switch "$successor" "$director" "$successor"
expect "and does" holds "$director"
join_line watch
# For a moment both have it in their kernels, so that no packet is lost, and one of them answers for it.
expect_eq unheld_ms "$(value unheld_ms "$LINE")" 0
expect_eq arp_macs_max "$(value arp_macs_max "$LINE")" 1

# The other one is not there when it is asked for, and comes back while the command waits.
stop-agent "$successor"
start waiting on "$director" lvs-agent switchover web --to "$successor" --wait --json
sleep 1
start-agent "$successor"
expect "a switchover waits for a director that is just coming back" join_line waiting
expect "which has the VIP then" wait_until 2 holds "$successor"
be_whole

# A real server in maintenance is drained, and a server that was drained before stays so.
drained() { [ "$(status d1 '[.services[0].servers[] | select(.maintenance.state == "drained") | .name] | join(" ")')" = "$1" ]; }
said on d1 lvs-agent drain r2
expect "a real server empties itself" said on r1 lvs-agent maintenance on --wait
expect "it is drained" wait_until 5 drained "r1 r2"
said on d1 lvs-agent maintenance on r2
said on d1 lvs-agent maintenance off r1
said on d1 lvs-agent maintenance off r2
expect "what was drained before is still" wait_until 5 drained r2

# By VRRP the next router follows, and the one with the higher priority has the VIP again after half a minute.
sed '/^interface = /a [vip.vrrp]\nvrid = 51\npriorities = { d1 = 200, d2 = 100 }' "$LVS_LAB_CLUSTER" >"$SCRATCH/vrrp.toml"
expect "VRRP is applied" said on d1 lvs-agent apply "$SCRATCH/vrrp.toml"
expect "d1 is master" wait_until 15 holds d1
expect "it gives way" wait_until 10 said on d2 lvs-agent switchover web --to d2
expect "d2 has the VIP" holds d2
expect "d1 takes it back" wait_until 45 holds d1

summary switchover 10 10
summary switchover.failed 0 0
summary switchover.told_us 10000 10000
summary maintenance 10 10
summary maintenance.failed 0 0
summary maintenance.told_us 10000 10000
summary back 10 10
expect "nobody panicked" no_panic
