#!/bin/bash
# Two directors keep the quorum when all real servers disappear at once. `node remove` removes
# several nodes, and `remove_servers_after` removes the rest.
# lab: -- waits for the policy's minute
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/lib/lifecycle.sh"

for server in r1 r2 r3; do power-off $server; done
expect "the directors change the configuration" apply_weight d1 2
refused "a list with a mistyped name" "no node named r9" on d1 lvs-agent node remove r1 r9 --yes
expect_eq "the members after it" "$(members d1)" "d1 d2 r1 r2 r3"
expect "two nodes are removed at once" show_output on d1 lvs-agent node remove r2 r3 --yes
{ cat "$CLUSTER_FILE" && printf '[nodes]\nremove_servers_after = "1m"\n'; } >"$SCRATCH/expiry.toml"
expect "the policy is applied" show_output on d1 lvs-agent apply "$SCRATCH/expiry.toml"
sleep 45
expect_eq "the members before the time is up" "$(members d1)" "d1 d2 r1"
POLL=2 expect "r1 is removed by the policy" wait_until 30 not knows d1 r1
expect "an event reports why" eval 'on d1 lvs-agent events | grep -q remove_servers_after'
expect "the VIP is still held by a lease" eval '[ "$(status d1 ".vips[0] | select(.holder) | .mode")" = lease ]'
expect "no panic" no_panic
