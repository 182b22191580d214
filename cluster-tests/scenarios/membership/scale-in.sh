#!/bin/bash
# Two directors keep the quorum when all real servers disappear at once. `remove_servers_after` then
# raises a condition and keeps them, and `node remove` removes several nodes.
# lab: -- waits for the policy's minute
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/lifecycle.sh"

for server in r1 r2 r3; do power-off $server; done
expect "the directors change the configuration" apply_weight d1 2
{ cat "$CLUSTER_FILE" && printf '[nodes]\nremove_servers_after = "1m"\n'; } >"$SCRATCH/expiry.toml"
expect "the policy is applied" show_output on d1 lvs-agent apply "$SCRATCH/expiry.toml"
has_code() { status "$1" '.conditions[].code' | grep -qx -- "$2"; }
sleep 45
expect "no condition before the time is up" not has_code d1 many_servers_silent
POLL=2 expect "both directors report the silence" wait_until 30 both has_code many_servers_silent
refused "a list with a mistyped name" "no node named r9" on d1 lvs-agent node remove r1 r9 --yes
expect_eq "the members after it" "$(members d1)" "d1 d2 r1 r2 r3"
expect "two nodes are removed at once" show_output on d1 lvs-agent node remove r2 r3 --yes
POLL=1 expect "the last server is kept" wait_until 15 problem d1 "r1 is the last server of http"
expect_eq "the members" "$(members d1)" "d1 d2 r1"
expect "the VIP is still held by a lease" eval '[ "$(status d1 ".vips[0] | select(.holder) | .mode")" = lease ]'
