#!/bin/bash
# One faulty checker (20% packet loss, stopped for seconds, starved of CPU, or with a slow clock)
# ejects no server, and a lossy holder rarely does. A checker that alone fails
# all its probes abstains, reports why, and votes again after recovery.
# lab: --timeout 600 -- it observes several faults in turn, each for some seconds
. "$(dirname "$0")/../../lib.sh"

expect "the cluster serves" wait_until 20 serves
first=$(holder)
second=$(other "$first")
start probe on c probe http "http://$VIP/" --every 20 --for 240

# steady SECONDS WHAT…: expects every server to stay in the holder's kernel for SECONDS.
steady() {
  local now end out=0
  now_ms now
  end=$((now + $1 * 1000))
  while [ "$now" -lt "$end" ]; do
    sends_to_all "$first" || out=$((out + 1))
    sleep 0.2
    now_ms now
  done
  expect_eq "${*:2}: samples with a server out of rotation" "$out" 0
}
signal() { local pids && pids=$(agent-pids "$2" | cut -d ' ' -f 2) && xargs kill "-$1" <<<"$pids"; }

loss "$second" 20
steady 30 "$second loses a fifth of its packets"
loss "$second" 0
signal STOP "$second"
steady 5 "$second is stopped"
signal CONT "$second"
steady 5 "$second goes on"
for _ in $(seq 20); do signal STOP "$second" && sleep 0.3 && signal CONT "$second" && sleep 0.1; done &
starved=$!
steady 8 "$second gets a quarter of its time"
wait $starved
# Checks run in the worker. It falls 2 s behind, which is two check intervals.
start skew skew-clock "$second" -200 --for 10 --worker
steady 10 "the clock of $second is slow"
steady 5 "the clock of $second is late"
token "$second" >/dev/null
now_ms now
line=$(logged 'join token created' "$second") || give_up "$second does not log that it has made a token"
expect_ge "clock offset in its log (ms)" $((now - $(date -d "${line%% *}" +%s%3N))) 1900
end skew
steady 5 "the clock of $second is right again"

# votes WORDS: true if the standby's vote on r1, as seen by the holder, matches WORDS.
votes() {
  local query='.services[0].servers[] | select(.name == "r1") | .votes[] | select(.observer == "'$second'") | .state + " " + .reason'
  status "$first" "$query" | grep -qE -- "$1"
}
expect "$second votes" wait_until 10 votes '^up '

# Drop its packets to the web servers. Traffic between agents is unaffected.
on "$second" tc qdisc replace dev eth0 clsact
on "$second" tc filter add dev eth0 egress protocol ip flower ip_proto tcp dst_port 80 action drop
expect "$second reports that only it fails to reach all servers" wait_until 20 votes '^unable nearly all probes fail from this node only'
observers() { status "$first" '[.services[0].servers[] | select(.name == "r1") | .votes[] | select(.state == "up")] | length'; }
has_observers() { [ "$(observers)" = 3 ]; }
expect "another one observes in its place" wait_until 10 has_observers
show_output on "$first" lvs-agent status
expect "status reports why" grep -qE "$second cannot run the check for [0-9a-z ]+: nearly all probes fail" "$SCRATCH/last-output"
show_output on "$first" lvs-agent status --matrix
expect_eq "servers that the matrix shows as up with one checker unable" "$(grep -cE '^http/r[123] +up .* unable\b' "$SCRATCH/last-output")" 3
steady 3 "$second has no vote"
on "$second" tc qdisc del dev eth0 clsact
expect "$second votes again once it reaches them" wait_until 30 votes '^up '

# A checker without a route to r1 does not count that as a failure of r1.
on "$second" ip route add unreachable "$(address r1)"
expect "$second reports that it has no route" wait_until 10 votes '^unable no route from this node'
expect "another checker probes r1 in its place" wait_until 10 has_observers
on "$second" ip route del unreachable "$(address r1)"
expect "$second votes again once it has a route" wait_until 30 votes '^up '

expect "requests ran to the end" end probe
collect probe
expect_eq "failed requests" "$(value failed "$LINE")" 0

# The holder itself loses 20% of its packets, including requests. It applies the path grace period,
# and hands over the VIP if the other director reaches more servers.
# left_out SECONDS: counts how often a server leaves the current holder's kernel.
left_out() {
  local now end who is=in times=0
  now_ms now
  end=$((now + $1 * 1000))
  while [ "$now" -lt "$end" ]; do
    # During a move both directors have the address for a moment, one of them behind its fence.
    if who=$(holder) && [ "$(wc -l <<<"$who")" = 1 ]; then
      if sends_to_all "$who"; then is=in; elif [ $is = in ]; then is=out times=$((times + 1)); fi
    fi
    sleep 0.2
    now_ms now
  done
  echo $times
}
first=$(holder)
loss "$first" 20
expect_le "times that a server was out of the holder's kernel" "$(left_out 30)" 2
loss "$first" 0

down=$(on "$first" lvs-agent events --json --kind server 2>/dev/null | jq -r 'select(.kind == "server-down") | .text')
expect_eq "servers that were found down" "$down" ""
