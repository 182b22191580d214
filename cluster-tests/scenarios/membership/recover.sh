#!/bin/bash
# A director recovers a cluster that has lost its majority: no request fails, drains and tokens
# stay, and lost voters that come back follow it.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/lifecycle.sh"

survivor=$(holder) && lost=$(other "$survivor")
expect_eq "the voters" "$(voters d1)" "d1 d2 r1"
on d1 lvs-agent disable r1 >/dev/null && on d1 lvs-agent weight r2 7 >/dev/null || give_up "no overrides"
before=$(settings "$survivor")
refused "a recovery with a quorum" "nothing to recover" on "$survivor" lvs-agent recover --yes
power-off "$lost" && power-off r1
expect "the quorum is lost" wait_until 10 not has_quorum "$survivor"
wait_until 10 not has_quorum r2
expect "the VIP is held in fallback mode" wait_until 10 problem "$survivor" "in fallback mode"
refused "a recovery on a real server" "not a director" on r2 lvs-agent recover --yes
refused "a recovery without --yes" "pass --yes" on "$survivor" lvs-agent recover

traffic 100
expect "the cluster is recovered" show_output on "$survivor" lvs-agent recover --yes --json
expect_eq "the nodes that it names as lost" "$(jq -r '.unreachable | join(" ")' "$SCRATCH/last-output")" "$lost r1"
expect "the survivors have its state" wait_until 20 agree "$survivor" 3
expect_eq "configuration, overrides, tokens and CA" "$(settings "$survivor")" "$before"
expect "the configuration can be changed" apply_weight "$survivor" 5
expect_eq "the VIP is held by" "$(status "$survivor" '.vips[0].mode')" lease

# These two are a majority of the old voters.
power-on "$lost" && power-on r1
expect "the lost voters take the recovered state" wait_until 30 agree "$survivor" 5
undisturbed
