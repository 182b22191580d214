#!/bin/bash
# Nodes restored from an older disk image catch up: the sole voter of two nodes, its follower, one
# of three voters, and a node that was the sole voter in the image.
# lab: --cluster none --timeout 600 -- six restores, and a cluster without servers is slow to form
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/lifecycle.sh"

form-cluster --hosts d1,d2 "$CLUSTER_FILE" || give_up "no cluster"
expect_eq "the only voter" "$(voters d1)" d1
sleep 1
take_image d1 d1-early && take_image d2 d2-early
apply_weight d1 2 && apply_weight d1 3 && on d1 lvs-agent disable r3 >/dev/null || give_up "no changes"
current=$(settings d1)
catches_up() { # HOST NODES
  expect "all agree after $1 was restored" wait_until 40 agree "$1" "$2"
  figure "${1}_of_${2}_ms" "$WAITED"
  expect_eq "the settings on $1" "$(settings "$1" | md5sum)" "$(md5sum <<<"$current")"
}

roll_back d2 d2-early
catches_up d2 2
roll_back d1 d1-early
catches_up d1 2

# The voter is restored and then changed while the other director is off. The administrator's latest
# change wins.
power-off d2
roll_back d1 d1-early
wait_until 20 has_quorum d1 && sleep 5
apply_weight d1 4 || give_up "the restored voter takes no change"
current=$(settings d1)
power-on d2
expect "status names the node that differs" wait_until 30 problem d1 "state of node d2 differs"
catches_up d2 2

start-agent r1 && wait_until 10 answers r1
on r1 lvs-agent join "$(address d1)" --token "$(token d1 --roles real-server)" >/dev/null || give_up "r1 does not join"
expect "three vote" wait_until 30 eval '[ "$(voters d1)" = "d1 d2 r1" ]'
take_image d2 d2-voter
apply_weight d1 5 && current=$(settings d1)
roll_back d2 d2-voter
apply_weight d1 6 && current=$(settings d1)
catches_up d2 3

# In this image d1 is the sole voter. It must not take the VIP from d2.
power-off d1 && wait_until 10 holds d2 && power-on d1 && wait_until 30 agree d2 3
start watch watch-holders --every 10 --no-arp --for 100
roll_back d1 d1-early
catches_up d1 3
end watch && collect watch
expect_eq "most holders at a time" "$(value holders_max "$LINE")" 1

# The quorum needs the restored voter, which must elect the up-to-date one.
power-off r1 && power-off d1
roll_back d2 d2-voter
power-on d1
expect "all agree once two voters are back" wait_until 40 agree d1 2
expect_eq "the settings on d2" "$(settings d2 | md5sum)" "$(md5sum <<<"$current")"
