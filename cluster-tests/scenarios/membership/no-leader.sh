#!/bin/bash
# The only running director has missed changes, so nobody can lead. It still serves the VIP and
# isolates a dead server, `status` explains it, and `recover` ends it.
# lab: -- a voter is replaced only after a minute
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/lifecycle.sh"

expect_eq "the voters" "$(voters d1)" "d1 d2 r1"
missed() { # WEIGHT: d2 returns after d1 has committed a change without it, and died.
  apply_weight d1 "$1" || give_up "d1 cannot change the configuration"
  power-off d1 && power-on d2
  expect "d2 serves clients" wait_until 20 serves_client
  expect "d2 explains why it cannot lead" wait_until 20 problem d2 "only a director can lead and d2 lacks.*bring back d1"
  show_output on d2 lvs-agent health
  expect "no real server leads" not has_quorum r1
}

echo "== d2 has missed a change"
power-off d2 && wait_until 10 has_quorum d1
missed 2
expect_eq "the VIP is held by" "$(status d2 '.vips[0].mode')" lease
crash-web r2
expect "d2 isolates a dead server" wait_until 15 not sends_to d2 r2
start-web r2
expect "and takes it back" wait_until 20 sends_to d2 r2
power-on d1
expect "d1 brings its change back" wait_until 30 agree d2 5

echo "== d2 has also missed the loss of its vote"
power-off d2
replaced() { [[ $(voters d1) == "d1 r"?" r"? ]]; }
POLL=2 expect "a real server replaces d2" wait_until 90 replaced
missed 3
expect "d2 holds the VIP in fallback mode" problem d2 "in fallback mode"
traffic 100
expect "d2 recovers the cluster" show_output on d2 lvs-agent recover --yes
expect "the real servers follow it" wait_until 30 agree d2 4
undisturbed
