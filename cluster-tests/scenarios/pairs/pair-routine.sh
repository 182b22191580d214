#!/bin/bash
# Routine work on either node of a pair fails no request, pages nobody, and leaves the other node able
# to make changes. After the voter's loss, the survivor says what to do, and its return is safe.
# lab: --ci --cluster none --real-servers 1
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/pair.sh"

EVERY=20
for host in d1 d2; do own_web $host && setting $host "$(guide_track)"; done
form_pair < <(guide_file)
run() { show_output on "$1" lvs-agent "${@:2}"; }
# change HOST PRIORITY: applies the file with this priority for both nodes.
change() { guide_file | sed "/priorities/s/100/$2/g" | run "$1" apply -; }
alone_works() { # NAME HOST PRIORITY
  expect "$1: $2 votes" voter_is "$2" "$2"
  expect "$1: $2 makes a change" change "$2" "$3"
}
comes_back() { power-on "$1" && own_web "$1" && pair_is_whole; }

lossless "restart of the voter" restart_agent "$(voter d1)"
pair_is_whole
lossless "restart of the active node" restart_agent "$(holder)"
pair_is_whole

node=$(voter d1) stays=$(other "$node")
holds "$node" || lossless switchover run d1 switchover web --wait
leaves() { run "$node" maintenance on --wait && on "$stays" ip -o addr show eth0 | grep -q " $VIP/"; }
lossless "maintenance of the active voter" leaves
power-off "$node"
alone_works maintenance "$stays" 101
power-on "$node" && own_web "$node" && wait_until 10 answers "$node"
expect "maintenance ends" run "$node" maintenance off
pair_is_whole

node=$(voter d1) stays=$(other "$node")
shuts_down() { stop-agent "$node" && power-off "$node" && sleep 7; }
lossless "shutdown of the voter" shuts_down
alone_works shutdown "$stays" 102
comes_back "$node"

node=$(voter d1) stays=$(other "$node")
holds "$node" || run d1 switchover web --wait
start probe on c probe http "http://$VIP/" --every 10 --for 2
sleep 0.5 && power-off "$node" && collect probe
expect_le power_loss_outage_ms "$(value outage_ms "$LINE")" 600
sleep 7
run "$stays" health
expect_eq "exit code of health without the voter" $? 1
run "$stays" status
expect "no message claims an outage or frozen health states" not grep -E 'frozen|is down' "$SCRATCH/last-output"
now_ms before
refused "a change without the voter" "lvs-agent recover" change "$stays" 103
now_ms after
expect_le refusal_ms $((after - before)) 5000
lossless recover show_output on "$stays" sh -c "$(block '# on the remaining node')"
alone_works recover "$stays" 104
lossless "return of the lost voter" comes_back "$node"
expect "$node has the survivor's change" eval "on $node lvs-agent export | grep -q '= 104'"
expect "$node makes a change" change "$node" 105

guide_file | sed 's/d1 = 100/d1 = 200/' | run d1 apply -
too_light() { status d1 '.conditions[].message' | grep -q 'would stay on d1 if its tracks failed'; }
expect "a weight that cannot move the VIP is noted" wait_until 15 too_light
