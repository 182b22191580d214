#!/bin/bash
# Another program holds the kernel's locks for a second at a time, which blocks the guard's address
# and nftables requests: first on the holder, then on a voter that the quorum needs. No VIP moves,
# and no request fails.
# lab:
. "$(dirname "$0")/../../lib.sh"

OTHER=10.0.0.101
# Add a second VIP group for the other director, so that its guard also makes kernel requests.
sed -e "s/\"$VIP\"/\"$OTHER\"/; s/\"web\"/\"www\"/; s/^name = \"http\"/name = \"http-www\"/" "$LVS_LAB_CLUSTER" | cat "$LVS_LAB_CLUSTER" - >"$SCRATCH/rules.toml"
has() { ip -n "$1" -o addr show dev eth0 | grep -q " $2/32 "; }
# stalled HOST: for 12 s, blocks its guard's kernel requests every other second.
stalled() { start "stall_$1" stall-netlink "$1" --ms 1000 --for 12 && wait_until 5 grep -q waits "$SCRATCH/stall_$1"; }
# undisturbed_by WHAT: for ten seconds, no request to either VIP fails and neither moves.
undisturbed_by() {
  start other on c probe http "http://$OTHER/" --every 20 --for 30
  start watch_other watch-holders "$OTHER" --every 20 --arp-every 500 --for 30
  traffic 30
  sleep 10
  undisturbed
  expect "requests to the other VIP ran to the end" end other watch_other
  collect other
  expect_eq "$1: failed requests to the other VIP" "$(value failed "$LINE")" 0
  collect watch_other
  expect_eq "$1: changes of the other VIP's holder" "$(value changes "$LINE")" 0
}

expect "the cluster serves" wait_until 20 serves
first=$(holder) second=$(other "$(holder)")
# With its worker stopped, the first guard keeps its VIP and does not learn of the new group.
worker=$(agent-pids "$first" | sed -n 's/^worker //p')
kill -STOP "$worker"
applied() { on "$second" lvs-agent apply --prune "$SCRATCH/rules.toml" >"$SCRATCH/applied" 2>&1; }
wait_until 8 applied || { cat "$SCRATCH/applied" && give_up "the configuration is not applied"; }
expect "the other VIP is on $second" wait_until 2 has "$second" "$OTHER"
kill -CONT "$worker"
expect "the first one has stayed" holds "$first"
expect "the cluster serves again" wait_until 20 serves
sleep 2

expect "$first waits for the kernel" stalled "$first"
undisturbed_by holder
collect "stall_$first"

# Two of three voters are left: both directors.
stop-agent r1 || give_up "the agent does not stop"
expect "$second waits for the kernel" stalled "$second"
undisturbed_by voter
collect "stall_$second"
