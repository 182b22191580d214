#!/bin/bash
# A director leaves as soon as its successor is admitted, before gossip has reported that node.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"

# This profile has the slowest gossip.
setting d1 'timing = "wan"'
vips_alone >"$SCRATCH/vip.toml"
form-cluster --hosts d1 "$SCRATCH/vip.toml" || give_up "no cluster"
start-agent d2
wait_until 10 answers d2 || give_up "d2 does not answer"
start joining on d2 lvs-agent join "$(address d1)" --token "$(token d1 --roles director,real-server)"
is_admitted() { [ "$(status d1 '.nodes | length')" = 2 ]; }
wait_until 20 is_admitted || give_up "d2 is not admitted"
expect "d1 leaves" show_output on d1 lvs-agent leave --yes
expect "d2 has joined" collect joining
expect "d2 holds the VIP" wait_until 20 holds d2
