#!/bin/bash
# `leave` on the active director hands the VIP over at once, with its connections. A director whose
# `leave` fails competes for the VIP again.
. "$(dirname "$0")/../../lib.sh"

# The other members learn of the removal before the director does.
for director in d1 d2; do delay $director 1; done
first=$(holder) second=$(other "$(holder)")

# Raft is unreachable from the moment of the request; leases still work.
on "$first" nft 'add table ip block; add chain ip block out { type filter hook output priority 0; }
  add rule ip block out tcp dport 7400 drop; add rule ip block out tcp sport 7400 drop'
mark
expect "$first cannot leave without Raft" not show_output on "$first" lvs-agent leave
expect "it had released the VIP" logged "VIP released" "$first"
on "$first" nft delete table ip block
expect "it takes the VIP back" wait_until 20 eval 'on "$second" lvs-agent switchover web --to "$first" >/dev/null 2>&1'
expect "the cluster is healthy" wait_until 20 eval 'on "$first" lvs-agent health >/dev/null'

mark
start watch watch-holders --every 2 --for 2
start probe on c probe http "http://$VIP/" --every 10 --for 3
sleep 0.5
expect "$first leaves" show_output on "$first" lvs-agent leave
collect watch
expect_le unheld_ms "$(value unheld_ms "$LINE")" 20
collect probe
expect_eq failed "$(value failed "$LINE")" 0
expect "$second holds the VIP" holds "$second"
expect "it could copy the connections" not logged "could not copy connections" "$second"
