#!/bin/bash
# A VRRP master yields to a keepalived backup on `switchover` and when it alone cannot reach the
# servers. It also yields to a director that does not preempt. It reports MASTER_RX_LOWER_PRI as
# keepalived does. With `only`, no other director takes the VIP.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"
TIMES=1
. "$(dirname "$0")/../../lib/phases.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"
. "$(dirname "$0")/../../lib/vrrp.sh"

# rules LINE…: writes the lab's cluster file with these lines in [vip.vrrp] and $GROUP in [[vip]],
# without an IPv6 group. The short check interval makes a director notice lost servers quickly.
GROUP=()
# `applied` passes the arguments.
# shellcheck disable=SC2120
rules() {
  printf '%s\n' "${GROUP[@]}" '[vip.vrrp]' 'vrid = 51' 'interval = "200ms"' 'priorities = { d1 = 200 }' "$@" >"$SCRATCH/vrrp"
  sed -e "/^interface = /r $SCRATCH/vrrp" -e 's/^interval = .*/interval = "200ms"/; s/^timeout = .*/timeout = "100ms"/' "$(dirname "$0")/../../cluster.toml" >"$SCRATCH/cluster.toml"
}
both_hold() { [ "$(holder | wc -l)" = 2 ]; }
# notifications_are WHO LINES: true if its FIFO has received LINES so far.
notifications_are() { [ "$(tr '\n' ',' <"$SCRATCH/notifications.$1")" = "$2" ]; }

setting d1 '[[notify]]' 'fifo = "/run/lvs-agent/moves"'
rules
form-cluster --hosts d1,r1,r2,r3 "$SCRATCH/cluster.toml" || give_up "no cluster"
wait_until 20 holds d1 || give_up "d1 does not become master"
on d1 cat /run/lvs-agent/moves >"$SCRATCH/notifications.d1" &
mkfifo "$SCRATCH/moves"
cat "$SCRATCH/moves" >"$SCRATCH/notifications.keepalived" &
GLOBAL_DEFS=("  vrrp_notify_fifo $SCRATCH/moves")
keepalived_joins 100 '  version 3' '  advert_int 0.2'
wait_until 5 notifications_are d1 'INSTANCE "web" MASTER 200,' || give_up "d1 does not write to its pipe: $(cat "$SCRATCH/notifications.d1")"

# keepalived takes over after 156/256 of an interval.
takes switchover d2 show_output on d1 lvs-agent switchover web --force
expect "the output names the new master" grep -q '^moved web from d1 to 10\.0\.0\.12 (not a cluster member): ARP gap ' "$SCRATCH/last-output"
expect "d1 takes it back by its priority" wait_until 10 holds d1
# d1 holds off for 6.4 s, of which one or two have passed.
expect_ge back_after_ms "$WAITED" 4000

# keepalived stops receiving d1's advertisements, but d1 still receives keepalived's.
NOTIFICATIONS='INSTANCE "web" MASTER 200,INSTANCE "web" BACKUP 200,INSTANCE "web" MASTER 200,INSTANCE "web" MASTER_RX_LOWER_PRI 200,'
cut --one-way d1 d2
expect "keepalived becomes MASTER beside d1" wait_until 5 both_hold
expect "d1 reports MASTER_RX_LOWER_PRI" wait_until 2 notifications_are d1 "$NOTIFICATIONS"
sleep 1
expect "it reports that only once" notifications_are d1 "$NOTIFICATIONS"
heal
expect "keepalived leaves the VIP to d1" wait_until 5 holds d1

takes goes_blind d2 blind d1 r1 r2 r3
expect "d1 reports why it has a low priority" wait_until 2 fitness_is d1 "d1 1 reaches 0 of 3 servers of http"
# The reverse: keepalived reports each advertisement from d1, whose priority is now 1.
cut --one-way d2 d1
expect "keepalived uses the same notification" wait_until 5 grep -qx 'INSTANCE "web" MASTER_RX_LOWER_PRI 100' "$SCRATCH/notifications.keepalived"
heal
expect "d1 leaves the VIP to keepalived" wait_until 5 holds d2

# A director without preemption replaces keepalived. d1 still cannot reach the servers.
keepalived_stops
expect "a director without servers takes the VIP if it is alone" wait_until 5 holds d1
applied "no preemption" 'preempt = false'
d2_joins
expect "d1 has the VIP" holds d1
POLL=0.25 expect "d1 makes way for d2" wait_until 20 holds d2
# It yields after 10 s, some of which may have passed.
expect_ge relieved_after_ms "$WAITED" 7000
expect "clients are served" wait_until 2 serves_client
is_explained() { on d2 lvs-agent explain web | grep -q 'moved from d1 to d2, which has a higher fitness'; }
expect "explain gives the reason" wait_until 5 is_explained

GROUP=('only = ["d1"]')
applied "a group for d1 alone"
expect "d2 releases the VIP, although d1 reaches no server" wait_until 5 holds d1
power-off d1
sleep 3
expect_eq "holders without d1" "$(holder)" ''
is_left_alone() { [ "$(status d2 '.vips[0].why_unheld')" = "d1: unreachable; d2: not listed in the group's \`only\`" ]; }
expect "d2 reports why" wait_until 10 is_left_alone

summary switchover - 140
summary goes_blind - 2000
