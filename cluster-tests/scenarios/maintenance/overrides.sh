#!/bin/bash
# Drains and weights follow a server that is renamed or briefly removed, enable respects node
# maintenance, the epoch counts switchovers, and reasons are current.
. "$(dirname "$0")/../../lib.sh"

expect_output() { expect "the output contains '$1'" grep -qF -- "$1" "$SCRATCH/last-output"; }
server() { status "$1" ".services[0].servers[] | select(.name == \"$2\") | $3"; }
apply() { sed "$1" "$LVS_LAB_CLUSTER" | show_output on d1 lvs-agent apply -; }
expect "the cluster serves" wait_until 20 serves

echo "== Node maintenance"
show_output on d1 lvs-agent maintenance on r1
show_output on d1 lvs-agent enable r1
expect_output "stays drained while its node is in maintenance"
sleep 1
expect "r1 gets no connections" not sends_to d1 r1
show_output on d1 lvs-agent explain r1
expect_output "lvs-agent maintenance off r1"
show_output on d1 lvs-agent maintenance off r1
expect "r1 is back" wait_until 3 serves

echo "== Rename and removal"
show_output on d1 lvs-agent drain r3 && show_output on d1 lvs-agent weight r2 7
apply 's/^\( *name = "\)r\([23]\)"/\1web\2"/'
expect_output "server http/web3 stays drained"
sleep 3
expect "the renamed server gets no connections" not sends_to d1 r3
expect_eq "the weight of web2" "$(server d1 web2 .maintenance.weight)" 7
sed '/name = "r2"/,$d' "$LVS_LAB_CLUSTER" | sed '$d' | show_output on d1 lvs-agent apply -
expect_eq "configured servers" "$(status d1 '.services[0].servers | length')" 1
apply ''
sleep 3
expect "the server that has returned gets no connections" not sends_to d1 r3
expect_eq "the weight of r2" "$(server r1 r2 .maintenance.weight)" 7
expect "plan --strict passes" show_output on d1 lvs-agent plan --strict - < <(sed '/^ *weight = /d; s/^\( *\)name = "r2"/&\n\1weight = 3/' "$LVS_LAB_CLUSTER")
expect_output "the weight override 7 hides the configured weight 3"
show_output on d1 lvs-agent enable r3

echo "== Epochs"
first=$(status d1 '.vips[0].epoch') next=$(holder)
for step in 1 2 3 4; do
  next=$(other "$next")
  show_output on d1 lvs-agent switchover web --wait
  expect_eq "the epoch after switchover $step" "$(status "$next" '.vips[0].epoch')" $((first + step))
done

echo "== Reasons"
why_has() { server "$1" r1 .why | grep -q -- "$2"; }
crash-web r1
expect "the reason is that of its agent" wait_until 3 why_has r2 "^its agent on r1: no process listens"
power-off r1
expect "the reason follows the new fault" wait_until 15 why_has r2 "^3 of 3 checkers: \(timeout\|no route\|.*unreachable\)"
show_output on d1 lvs-agent status
