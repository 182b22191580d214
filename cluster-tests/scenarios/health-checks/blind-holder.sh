#!/bin/bash
# Only the active director loses its path to all servers, or to two of three. It keeps them in
# rotation and hands the VIP to a director that reaches them.
# lab: -- fitness changes once a second, and falls and recovers twice
. "$(dirname "$0")/../../lib.sh"

nobody_is_up() { [ "$(status "$1" 'any(.services[0].servers[]; .verdict == "up")')" = false ]; }

# Detection time is interval times fall. Shorten it, to measure what follows detection.
sed 's/interval = "1s"/interval = "200ms"/; s/timeout = "500ms"/timeout = "100ms"/' "$LVS_LAB_CLUSTER" >"$SCRATCH/cluster.toml"
show_output on d1 lvs-agent apply "$SCRATCH/cluster.toml" || give_up "the interval stays"

first=$(holder)
second=$(other "$first")
mark
start watch watch-holders --for 120
start probe on c probe http "http://$VIP/" --every 10 --for 12 --log "$LVS_LAB_LOG/probe.log"
sleep 1
blind "$first" r1 r2 r3
expect "the VIP moves to $second" wait_until 5 holds "$second"
expect_le moved_ms "$WAITED" 1000
start after on c probe http "http://$VIP/" --every 10 --for 3
expect "$first reports itself as degraded" wait_until 5 fitness_is "$first" "$first 1 reaches 0 of 3 servers of http"
expect "$second reports $first as degraded" wait_until 2 fitness_is "$second" "$first 1 reaches 0 of 3 servers of http"
expect "$first logs its new fitness" logged 'director is degraded for a VIP group' "$first"
expect "$first still has all servers in rotation" sends_to_all "$first"
expect "$second has all servers in rotation" sends_to_all "$second"
expect_eq "verdicts" "$(status "$second" '[.services[0].servers[].verdict] | join(" ")')" "up up up"
show_output on "$first" lvs-agent status --verbose
expect "its status reports it" grep -q "$first is degraded (fitness 1 of 1000): reaches 0 of 3 servers of http" "$SCRATCH/last-output"
collect probe
figure failed_requests "$(value failed "$LINE")"
figure outage_ms "$(value outage_ms "$LINE")"
collect after
expect_eq "failed requests afterwards" "$(value failed "$LINE")" 0

restore_path "$first"
expect "$first is fit again" wait_until 20 fitness_is "$second" ""
expect_ge fit_again_ms "$WAITED" 5000
expect "the VIP stays where it is" holds "$second"

# Two of three servers are also a majority of the pool.
first=$(holder)
second=$(other "$first")
mark
blind "$first" r1 r2
expect "$first is degraded in proportion" wait_until 5 fitness_is "$second" "$first 333 reaches 1 of 3 servers of http"
expect "$first still has all servers in rotation" sends_to_all "$first"
expect "the VIP moves to $second" wait_until 2 holds "$second"
restore_path "$first"
expect "$first is fit again" wait_until 20 fitness_is "$second" ""

# One unreachable server of three stays in rotation for the grace period. Then the director drops
# it, and the VIP does not move.
first=$(holder)
second=$(other "$first")
gives_time() { on "$first" lvs-agent status --json | grep -q "it will be taken out after 3s"; }
blind "$first" r1
expect "$first reports the grace period of r1" wait_until 3 gives_time
expect "$first still has all servers in rotation" sends_to_all "$first"
expect "$first excludes r1 after the grace period" wait_until 8 not sends_to "$first" r1
expect_ge grace_ms "$WAITED" 1500
expect_eq "degraded directors" "$(less_fit "$second")" ""
restore_path "$first"
expect "$first has all servers in rotation again" wait_until 10 sends_to_all "$first"

# A service can turn the grace period off.
sed 's/^scheduler = .*/&\npath_fault_grace = "0s"/' "$SCRATCH/cluster.toml" >"$SCRATCH/at-once.toml"
show_output on "$first" lvs-agent apply "$SCRATCH/at-once.toml" || give_up "r1 still gets time"
blind "$first" r1
expect "$first excludes r1" wait_until 5 not sends_to "$first" r1
expect_le at_once_ms "$WAITED" 1500
restore_path "$first"
expect "$first has all servers in rotation once more" wait_until 10 sends_to_all "$first"

# The only server falls silent for both directors. With `fall = 1`, the first to notice must wait for
# the other's probe to time out.
sed 's/interval = "1s"/interval = "3s"/; s/timeout = "500ms"/timeout = "1s"/; s/fall = 2/fall = 1/' "$LVS_LAB_CLUSTER" >"$SCRATCH/once.toml"
grep -q 'fall = 1' "$SCRATCH/once.toml" && show_output on d1 lvs-agent apply "$SCRATCH/once.toml" || give_up "fall stays"
for server in r1 r2; do on d1 lvs-agent disable http/$server; done
sleep 4
mark
for director in d1 d2; do blind $director r3; done
sleep 6
expect "a silent server degrades no director" not logged "degraded for a VIP group" d1 d2
for director in d1 d2; do restore_path $director; done
for server in r1 r2; do on d1 lvs-agent enable http/$server; done
show_output on d1 lvs-agent apply "$SCRATCH/at-once.toml" || give_up "fall stays at 1"
for director in d1 d2; do expect "$director has all servers back" wait_until 20 sends_to_all $director; done

# All other machines pause, so only the holder finds the servers down and has to wait for `rise`.
sed 's/rise = 2/rise = 5/' "$LVS_LAB_CLUSTER" >"$SCRATCH/slow-rise.toml"
grep -q 'rise = 5' "$SCRATCH/slow-rise.toml" && show_output on d1 lvs-agent apply "$SCRATCH/slow-rise.toml" || give_up "rise stays"
sleep 2
first=$(holder)
mark
pause_machines 0.7 "$(other "$first")" r1 r2 r3
expect "$first finds the servers down" logged "a server fails its health check" "$first"
# Clients that are served would excuse the servers.
sleep 2.5
expect_eq "failed requests while it waits for rise" "$(value failed "$(on c probe http "http://$VIP/" --every 30 --for 6)")" 0
expect "waiting for rise degrades no director" not logged "degraded for a VIP group" d1 d2
expect "the VIP stays on $first" holds "$first"

# When all servers really fail, no director is degraded and the VIP does not move.
first=$(holder)
mark
for server in r1 r2 r3; do crash-web $server; done
expect "no verdict is up" wait_until 10 nobody_is_up "$first"
expect "the VIP is where it was" holds "$first"
expect "no director was degraded" not logged "degraded for a VIP group" d1 d2
end watch
collect watch
expect_eq "most MACs that answer ARP" "$(value arp_macs_max "$LINE")" 1
