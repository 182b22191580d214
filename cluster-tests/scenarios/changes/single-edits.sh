#!/bin/bash
# Twenty concurrent edits on two directors all take effect, with one revision each and no failed
# request. `plan` names the edits that a file would undo. Overrides take several servers.
# lab: -- it runs about fifty commands
. "$(dirname "$0")/../../lib.sh"

revision() { status d1 .cluster.revision; }
weight_of() { on "$1" ipvsadm -Ln -t "$VIP:$3" | awk -v server="$2:$3" '$2 == server { print $4 }'; }
weight_is() { [ "$(weight_of "$1" "$2" "$3")" = "$4" ]; } # DIRECTOR ADDRESS PORT WEIGHT
spares() { [ "$(on "$1" ipvsadm -Ln -t "$VIP:9000" | grep -c ' 10[.]0[.]1[.]')" = "$2" ]; }

on d1 lvs-agent export >"$SCRATCH/before.toml"
traffic 120
expect "a service is added" show_output on d1 lvs-agent service add spare vip=web port=9000 -m "for a test"
first=$(revision)

# Sixteen add a server to one service, and four change different keys of the same two items.
for n in $(seq 16); do
  start "edit$n" on "d$((n % 2 + 1))" lvs-agent server add "spare/m$n" "10.0.1.$n" agentless=true "weight=$n"
done
start edit17 on d1 lvs-agent server set http/r1 weight=4
start edit18 on d2 lvs-agent server set http/r1 upper_threshold=5000
start edit19 on d1 lvs-agent service set http scheduler=wrr
start edit20 on d2 lvs-agent service set http check.fall=3
for n in $(seq 20); do expect "edit $n succeeds" collect "edit$n"; done
expect "all new servers are in both kernels" wait_until 5 both spares 16
expect_eq "new revisions" $(($(revision) - first)) 20
expect_eq "history entries" "$(on d2 lvs-agent history --json | jq "[.revisions[] | select(.revision > $first)] | length")" 20
on d2 lvs-agent export >"$SCRATCH/after.toml"
for line in 'weight = 4' 'upper_threshold = 5000' 'scheduler = "wrr"' 'fall = 3'; do
  expect "the export has $line" grep -qF "$line" <(sed '/^name = "spare"/,$d' "$SCRATCH/after.toml")
done
expect "the new weight is in both kernels" both weight_is 10.0.0.21 80 4

last=$(revision)
expect_eq "a repeated add" "$(on d1 lvs-agent server add spare/m1 10.0.1.1 agentless=true --json | jq .changed)" false
refused "a taken address" "already a server of this service .server spare/m1" on d1 lvs-agent server add spare/x 10.0.1.1
refused "a mistyped key" "did you mean .weight." on d2 lvs-agent server set http/r1 wieght=2
refused "a VIP in use" "used by service http, spare" on d1 lvs-agent vip remove web
refused "an edit on a real server" "only directors" on r1 lvs-agent server remove http/r2
refused "the old file under --strict" "would undo.*server http/r1" on d1 lvs-agent apply --strict "$SCRATCH/before.toml"
expect "the new export undoes nothing" show_output on d1 lvs-agent plan --strict --exit-code "$SCRATCH/after.toml"
expect_eq "the revision after refusals" "$(revision)" "$last"

expect "a VIP group is added" show_output on d1 lvs-agent vip add second addresses=10.0.0.101 interface=eth0
expect "and changed" show_output on d2 lvs-agent vip set second 'prefer=[d2,d1]'
expect "it answers" wait_until 10 on c arping -q -c 1 -w 1 -I eth0 10.0.0.101
expect "and is removed" show_output on d1 lvs-agent vip remove second --yes
expect "a server is renamed" show_output on d1 lvs-agent server set http/r3 name=third
expect "the spare service is removed" show_output on d1 lvs-agent service remove spare --yes
expect "and is gone from the kernel" wait_until 5 not eval "on d2 ipvsadm -Ln | grep -q :9000"

refused "a list with an unknown server" "r9" on d1 lvs-agent drain r1 r9
expect "r1 is still in rotation" sends_to d1 r1
expect "two servers are drained, by node and address" show_output on d1 lvs-agent drain r3 10.0.0.22 --wait
expect "both have weight 0" eval 'both weight_is 10.0.0.22 80 0 && both weight_is 10.0.0.23 80 0'
expect "they are enabled" show_output on d2 lvs-agent enable --node r2,r3
expect "and reweighted" show_output on d2 lvs-agent weight r2 http/third 7
expect "both have weight 7" wait_until 5 eval 'both weight_is 10.0.0.22 80 7 && both weight_is 10.0.0.23 80 7'
undisturbed
