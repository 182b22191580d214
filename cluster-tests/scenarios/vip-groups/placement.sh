#!/bin/bash
# A VIP group returns to its preferred director with an outage of at most 10 ms, and groups are
# rebalanced. A group without addresses is reported to a script, and a manual move sticks. Finally
# one command hands over all groups of a director.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"

BOARD=/run/placement
mkdir -p $BOARD && chmod 1777 $BOARD
echo 'lvs-notify:x:963:964::/nonexistent:/usr/sbin/nologin' >>/etc/passwd
for host in d1 d2; do
  setting $host '[scripts]' 'user = "lvs-notify"' '[[notify]]' 'move_script = "claim"' 'vips = ["cloud"]'
  on $host sh -c 'chmod 755 /etc/lvs-agent && mkdir -p /etc/lvs-agent/checks && cat >/etc/lvs-agent/checks/claim && chmod 755 /etc/lvs-agent/checks/claim' <<SCRIPT
#!/bin/sh
echo "\$* \$LVS_VIP_EPOCH" >>$BOARD/$host
SCRIPT
done
printf '%s\n' 'prefer = ["d2", "d1"]' 'preempt = true' 'preempt_delay = "5s"' >"$SCRATCH/prefer"
{
  sed "/^interface = /r $SCRATCH/prefer" "$(dirname "$0")/../../cluster.toml"
  printf '%s\n' '' '[placement]' 'rebalance = "5s"' '' '[[vip]]' 'name = "cloud"' 'addresses = []'
  for n in 1 2; do printf '\n[[vip]]\nname = "a%d"\naddresses = ["10.0.0.10%d"]\ninterface = "eth0"\n' $n $n; done
} >"$SCRATCH/cluster.toml"
form-cluster "$SCRATCH/cluster.toml" || give_up "no cluster"
wait_until 20 serves || give_up "the cluster does not serve"

# of VIP_GROUP: prints its holder. has HOST N: true if HOST holds N groups.
of() { status r1 ".vips[] | select(.name == \"$1\") | .holder"; }
has() { [ "$(status r1 "[.vips[] | select(.holder == \"$1\")] | length")" = "$2" ]; }
are_spread() { has d1 2 && has d2 2; }
# was_notified HOST STATE: true if HOST's script last got STATE for the group without addresses.
was_notified() { grep -q "^INSTANCE cloud $2 100" <<<"$(tail -n 1 "$BOARD/$1")"; }
claimed_by() { [ "$(of cloud)" = "$1" ] && was_notified "$1" MASTER && was_notified "$(other "$1")" BACKUP; }

expect "web is on the director that it prefers" wait_until 20 holds d2
expect "each director has two groups" wait_until 20 are_spread
expect "the scripts know the holder of the group without addresses" wait_until 5 claimed_by "$(of cloud)"
expect_eq problems "$(problems r1)" ''

power-off d2
expect "d1 holds all four" wait_until 5 has d1 4
expect "its script has claimed the address" wait_until 5 was_notified d1 MASTER
power-on d2
expect "d2 is back" wait_until 20 sends_to_all d2
start probe on c probe http "http://$VIP/" --every 5 --for 40
expect "web goes back by itself" wait_until 20 holds d2
# preempt_delay (5 s) starts when d2 is eligible, which requires the servers to be in its kernel.
expect_ge back_after_ms "$WAITED" 5000
expect "each director has two groups again" wait_until 15 are_spread
expect "the requests ran to the end" end probe
collect probe
expect_le outage_ms "$(value outage_ms "$LINE")" 10
expect_eq failed "$(value failed "$LINE")" 0

show_output on d2 lvs-agent switchover web --to d1 || give_up "web does not move"
from=$(of cloud)
show_output on "$from" lvs-agent switchover cloud --to "$(other "$from")"
expect "the group without addresses is switched over" wait_until 5 claimed_by "$(other "$from")"
sleep 7
expect "a manual move sticks" holds d1
is_noted() { status r1 '.notes[]' | grep -qF 'VIP group web is on d1, but prefers d2 (an administrator moved it away'; }
expect "status reports why" is_noted

# Move all groups of a node at once.
expect "d1 hands over several groups" show_output on d1 lvs-agent switchover
expect "d2 holds all four" wait_until 5 has d2 4
expect "d2 is emptied of them" wait_until 10 show_output on d2 lvs-agent maintenance on
expect "d1 holds all four again" wait_until 5 has d1 4
