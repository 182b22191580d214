#!/bin/bash
# Another program has the kernel's locks for a second at a time, so that guards wait for addresses and nftables: the holder's, and then a voter's without which there is no majority. No VIP moves, and no request fails.
# lab:
. "$(dirname "$0")/lib.sh"

OTHER=10.0.0.101
# The group of the lab's cluster, and one that the other director is to hold: its kernel is asked for something, too.
sed -e "s/\"$VIP\"/\"$OTHER\"/; s/\"web\"/\"www\"/; s/^name = \"http\"/name = \"http-www\"/" "$LVS_LAB_CLUSTER" | cat "$LVS_LAB_CLUSTER" - >"$SCRATCH/rules.toml"
has() { ip -n "$1" -o addr show dev eth0 | grep -q " $2/32 "; }
# stalled HOST: waits for the kernel for 12 s, by turns with seconds in which it does not.
stalled() { start "stall_$1" stall-netlink "$1" --ms 1000 --for 12 && wait_until 5 grep -q waits "$SCRATCH/stall_$1"; }
# undisturbed_by WHAT: requests to both VIPs see nothing of the next ten seconds, and neither moves.
undisturbed_by() {
  start other on c probe http "http://$OTHER/" --every 20 --for 30
  start watch_other watch-holders "$OTHER" --every 20 --arp-every 500 --for 30
  traffic 30
  sleep 10
  undisturbed
  expect "requests to the other VIP went on until here" end other watch_other
  join_line other
  expect_eq "failed_other_$1" "$(value failed "$LINE")" 0
  join_line watch_other
  expect_eq "changes_of_holder_other_$1" "$(value changes "$LINE")" 0
}

expect "the cluster serves" wait_until 20 serves
first=$(holder) second=$(other "$(holder)")
# The guard of the first goes on holding what it has, and hears of no new group.
worker=$(agent-pids "$first" | sed -n 's/^worker //p')
kill -STOP "$worker"
applied() { on "$second" lvs-agent apply "$SCRATCH/rules.toml" >"$SCRATCH/applied" 2>&1; }
wait_until 8 applied || { cat "$SCRATCH/applied" && give_up "the rules are not applied"; }
expect "the other VIP is on $second" wait_until 2 has "$second" "$OTHER"
kill -CONT "$worker"
expect "the first one has stayed" holds "$first"
expect "the cluster serves again" wait_until 20 serves
sleep 2

expect "$first waits for the kernel" stalled "$first"
undisturbed_by holder
join_line "stall_$first"

# Two of three voters are left: both directors.
stop-agent r1 || give_up "the agent does not stop"
expect "$second waits for the kernel" stalled "$second"
undisturbed_by voter
join_line "stall_$second"
expect "nobody panicked" no_panic
