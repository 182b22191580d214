#!/bin/bash
# The third voter has missed a new VIP group, and refuses its lease. When a director dies, the other
# holds that group in fallback mode, as it would beside a dead voter.
. "$(dirname "$0")/../../lib.sh"

NEW=10.0.0.101
voter=$(status d1 '.cluster.voters[]' | grep '^r')
on "$voter" nft 'table inet test { chain in { type filter hook input priority 0; tcp dport 7400 drop; tcp sport 7400 drop; }; }'
cat "$LVS_LAB_CLUSTER" - >"$SCRATCH/more.toml" <<END
[[vip]]
name = "second"
addresses = ["$NEW"]
interface = "eth0"
[[vip]]
name = "strict"
addresses = ["10.0.0.102"]
interface = "eth0"
on_quorum_loss = "release"
END
show_output on d1 lvs-agent apply --yes "$SCRATCH/more.toml"
has_holder() { [ -n "$(holder $NEW)" ]; }
wait_until 5 has_holder || give_up "the new group has no holder"
dead=$(holder $NEW) && survivor=$(other "$dead")
sleep 2
power-off "$dead"
expect "the survivor takes the VIP after the failover wait" wait_until 3 has_holder
names_voter() { status "$survivor" '.vips[] | select(.name == "strict") | .why_unheld' | grep "needs the vote of $voter"; }
expect "a group without fallback names the voter" wait_until 3 names_voter
sleep 5
expect_eq "the holder" "$(holder $NEW)" "$survivor"
show_output on "$survivor" lvs-agent status
