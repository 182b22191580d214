#!/bin/bash
# Tracks and hooks follow a renamed group until their node is reloaded. Names and addresses that match
# no director are reported, and a director that the files omit does not disturb the pair.
# lab: --cluster none --real-servers 1
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/recipes.sh"

POLL=1
fail_track() { on "$1" nft 'table ip proxy { chain input { type filter hook input priority 0; tcp dport 8080 drop; }; }'; }
pass_track() { on "$1" nft delete table ip proxy; }
warns() { expect "a warning says: $1" wait_until 15 problem d1 "$1"; }
chmod a+x "$SCRATCH" && install -m 666 /dev/null "$SCRATCH/stops" && install -m 666 /dev/null "$SCRATCH/backups"
BASE="s/d1 = 100/d1 = 110/; s|^weight = -50|&\nvips = [\"web\"]\n[[hook]]\nvip = \"web\"\nuser = \"nobody\"\non_stop = \"echo stop >>$SCRATCH/stops\"\non_backup = \"hostname >>$SCRATCH/backups\"|"
EDIT=$BASE
start_recipe unicast
wait_until 10 holds d1 || give_up "d1 is not active"

echo "== The standby renames the group"
EDIT="$BASE; s/\"web\"/\"www\"/g"
traffic 60
reload_recipe d2 unicast
warns 'track.. for VIP group web matches nothing'
sleep 2
undisturbed
fail_track d1
expect "the track with the old name moves the VIP" wait_until 10 holds d2
pass_track d1
reload_recipe d1 unicast
expect "the VIP returns" wait_until 15 holds d1
expect_eq "calls of on_stop" "$(wc -l <"$SCRATCH/stops")" 0

echo "== The former name, with mistakes"
: >"$SCRATCH/backups"
traffic 200
EDIT="$BASE; /^peers/s/0.11/0.91/; s/d2 = 100/&, d9 = 90/"
both reload_recipe unicast
warns '`peers` omits director d1, and lists 10.0.0.91'
warns '`priorities` lists d9'
sleep 5
expect_eq "nodes that ran on_backup" "$(sort -u "$SCRATCH/backups" | xargs)" d2
EDIT=$BASE
both reload_recipe unicast
pair_is_whole

echo "== A third director that the cluster file omits"
EDIT="$BASE; /^directors/s/]/, \"$(address r1)\"]/"
both reload_recipe unicast
warns "directors. in agent.toml lists $(address r1)"
EDIT="$EDIT; s/8080/80/" put_recipe r1 unicast
(on r1 sh -c 'hostname image && exec lvs-agent run' >>"$LVS_LAB_LOG/r1.agent.log" 2>&1 &)
warns '`peers` omits director image'
warns '`priorities` omits director image'
nsenter -u -t "$(agent-pids r1 | awk 'END { print $NF }')" hostname lb3
warns 'its host name has changed, and it is still called image'
EDIT=$BASE reload_recipe d1 unicast
warns 'directors. in agent.toml omits director image'
undisturbed
third_has_vip() { on r1 ip -o addr show dev eth0 | grep -q " $VIP/"; }
expect "the third director is a standby" not third_has_vip
expect_eq "its default priority" "$(status d1 '.vips[0].vrrp.routers[] | select(.node == "image") | .priority')" 130
both fail_track
expect "it takes over once both others fail" wait_until 15 third_has_vip
sleep 2
expect_eq holders "$(status d1 '.vips[0].holders | join(" ")')" image
