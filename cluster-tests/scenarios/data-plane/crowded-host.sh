#!/bin/bash
# Other programs' routes, links and addresses do not add to the guard's locked memory. Among them,
# the guard still finds a stray VIP and the interface of a new group.
# lab: --memory 1024
. "$(dirname "$0")/../../lib.sh"

ACTIVE=$(holder) STANDBY=$(other "$(holder)")
restart() {
  stop-agent "$STANDBY" && start-agent "$STANDBY" && wait_until 20 answers "$STANDBY" && sleep 3 &&
    wait_until 20 fitness_is "$ACTIVE" "" || give_up "the standby does not come back"
}
guard_kb() { awk '$1 == "RssAnon:" { print $2 }' "/proc/$(agent-pids "$STANDBY" | awk '$1 == "guard" { print $2 }')/status"; }
has() { on "$STANDBY" ip -o address show dev "$1" | grep -q " $2/"; }

restart
before=$(guard_kb)
awk 'BEGIN {
  for (n = 0; n < 500; n++) printf "link add pod%d type dummy\naddress add 100.64.%d.%d/32 dev pod%d\n", n, n / 256, n % 256, n
  for (n = 0; n < 3000; n++) printf "route add 240.%d.%d.0/24 via 10.0.0.10 proto 12\n", n / 256, n % 256
  print "link add late up type veth peer name late-peer\nlink set late-peer up"
}' | on "$STANDBY" ip -batch - || give_up "cannot fill the tables"
restart
expect_le guard_growth_kb $(($(guard_kb) - before)) 256

on "$STANDBY" ip address add "$VIP/32" dev late-peer
expect "a stray VIP on the last link is removed" wait_until 5 not has late-peer "$VIP"

on "$ACTIVE" ip link add late type dummy
{
  on "$ACTIVE" lvs-agent export
  printf '%s\n' '[[vip]]' 'name = "late"' 'addresses = ["192.0.2.10"]' 'interface = "late"'
} >"$SCRATCH/late.toml"
show_output on "$ACTIVE" lvs-agent apply --prune "$SCRATCH/late.toml"
expect "a new group finds its link" wait_until 15 has late 192.0.2.10

stop-agent "$ACTIVE"
expect "the crowded director takes over" wait_until 5 holds "$STANDBY"
expect "and serves clients" wait_until 5 serves_client
