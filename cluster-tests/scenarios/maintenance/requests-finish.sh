#!/bin/bash
# A real server that withdraws or leaves lets its requests in progress finish, also if it is a
# standby director. One whose `leave` fails gets new connections again. The last director
# stays, even if the other leaves during its drain.
# lab: --cluster none -- eight departures under traffic
. "$(dirname "$0")/../../lib.sh"

for host in d1 d2; do set_roles $host 'director", "real-server'; done
form-cluster "$(dirname "$0")/../../cluster.toml" || give_up "no cluster"
wait_until 20 serves || give_up "the servers are not in rotation"
# With this delay, every server has requests in progress at any moment.
delay c 50

# undisturbed HOST ARGUMENT…: runs the command under traffic, and expects no failed request.
undisturbed() {
  start probe on c probe http "http://$VIP/" --every 10 --for 60 --timeout 2000
  sleep 1
  expect "$*" show_output on "$1" lvs-agent "${@:2}"
  sleep 1
  end probe && collect probe
  expect_ge "requests_to_$1" "$(requests "$1" "$LINE")" 10
  expect_eq "failed requests" "$(value failed "$LINE")" 0
}
# beside_downloads HOST ARGUMENT…: runs the command while connections have four seconds left.
beside_downloads() {
  start downloads on c probe tcp "$VIP:80" --connections 6 --every 200 --for 5
  sleep 1
  expect "$* beside long connections" show_output on "$1" lvs-agent "${@:2}"
  collect downloads
  expect_eq "long connections that finish" "$(value alive "$LINE")" 6
}
returns() { stop-agent "$1" && start-agent "$1" && wait_until 30 sends_to "$(holder)" "$1"; }

undisturbed r2 withdraw
expect "r2 returns" returns r2

beside_downloads r2 withdraw
expect "r2 returns again" returns r2

director=$(other "$(holder)")
start web on "$director" web "$director" 80
{ cat "$LVS_LAB_CLUSTER" && printf '[[service.server]]\nname = "%s"\naddress = "%s"\n' "$director" "$(address "$director")"; } >"$SCRATCH/cluster.toml"
on d1 lvs-agent apply "$SCRATCH/cluster.toml" >/dev/null || give_up "the director is not added as a server"
wait_until 20 sends_to "$(holder)" "$director" || give_up "$director is not in rotation"
undisturbed "$director" withdraw
expect "$director returns" returns "$director"

# The directors hear of the drain by gossip, but the request to leave does not reach the leader.
on r1 tc qdisc replace dev eth0 clsact
on r1 tc filter add dev eth0 egress protocol ip flower ip_proto tcp dst_port 7400 action drop
start leaving not on r1 lvs-agent leave
expect "r1 is drained" wait_until 5 not sends_to "$(holder)" r1
expect "r1 cannot leave" collect leaving
expect "r1 gets new connections again" wait_until 5 sends_to "$(holder)" r1
restore_path r1

undisturbed r3 leave
beside_downloads r2 leave

rival=$(other "$director")
start downloads on c probe tcp "$VIP:80" --connections 6 --every 200 --for 20
sleep 1
start leaving not on "$director" lvs-agent leave
expect "$director is drained" wait_until 5 not sends_to "$(holder)" "$director"
expect "$rival leaves meanwhile" show_output on "$rival" lvs-agent leave
mark
expect "$director cannot leave any more" collect leaving
expect "it has kept the VIP" not logged "VIP released" "$director"
expect "it gets new connections again" wait_until 5 sends_to "$director" "$director"
expect "a client is served" serves_client
end downloads
