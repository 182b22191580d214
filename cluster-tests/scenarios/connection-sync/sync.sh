#!/bin/bash
# With multicast sync, connections survive VIP moves. The holder loses power, returns, resyncs all
# connections including idle ones, and takes the VIP again. A partitioned director resyncs too.
# lab: --both-kernels -- one connection is idle for 50 s while the VIP moves twice, and another for 25 s
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/sync.sh"

has_daemons() { [ "$(on "$1" ipvsadm -L --daemon | cut -d, -f1-2 | sort | tr '\n' ' ')" = "backup sync daemon (mcast=eth0, syncid=1 master sync daemon (mcast=eth0, syncid=1 " ]; }

{ cat "$LVS_LAB_CLUSTER" && printf '\n[ipvs.sync]\nid = 1\n'; } >"$SCRATCH/synced.toml"
expect "plan succeeds" show_output on d1 lvs-agent plan "$SCRATCH/synced.toml"
expect "it names the group" grep -q '+ ipvs sync: id 1 .*224.0.0.81 port 8848' "$SCRATCH/last-output"
on d1 lvs-agent apply "$SCRATCH/synced.toml" >/dev/null || give_up "the configuration is not applied"
expect "both directors run both sync daemons" wait_until 5 both has_daemons
expect_eq "the daemons that lvs-agent lists" "$(on d1 lvs-agent ipvs list --daemon | sort)" "$(on d1 ipvsadm -L --daemon | sort)"
expect "both are fit" wait_until 20 all_fit

first=$(holder)
second=$(other "$first")
start idle on c probe tcp "$VIP:80" --every 50000 --for 55
start live on c probe tcp "$VIP:80" --every 20 --for 8
sleep 4
power-off "$first"
collect live
expect_eq "the connection after the loss of power" "$(value end "$LINE")" alive
# The default lease outlasts short pauses, so a failover takes up to 300 ms. That misses the
# client's retransmission at 200 ms, and the next one is at 600 ms.
expect_le power_off_stall_ms "$(value stall_ms "$LINE")" 700
expect "the VIP is on $second" holds "$second"

mark
power-on "$first"
expect "$first learns of the open connections" wait_until 20 learned "$first"
figure learned_ms "$WAITED"
learning "$first"
expect "$first is fit for the VIP again" wait_until 20 all_fit
start live on c probe tcp "$VIP:80" --every 5 --for 7
sleep 4
stop-agent "$second"
expect "the VIP is on $first again" wait_until 2 holds "$first"
expect "$second's sync daemons run although its agent is stopped" has_daemons "$second"
collect live
expect_eq "the connection after the return" "$(value end "$LINE")" alive
# No packet was lost: a retransmission would have taken 200 ms.
expect_le return_stall_ms "$(value stall_ms "$LINE")" 20
collect idle
expect_eq "the idle connection" "$(value end "$LINE") $(value echoed "$LINE")" "alive 2"

mark
on "$first" ipvsadm --stop-daemon backup
expect "a manually stopped daemon is restarted" wait_until 3 has_daemons "$first"
expect "the restart is logged" logged "reverting an external change.*sync.backup|sync.backup.*reverting an external change" "$first"
start-agent "$second"
expect "$second is back" wait_until 10 answers "$second"

expect "$second is fit for the VIP" wait_until 20 all_fit
mark
cut "$second"
sleep 1
# This connection opens while sync is cut off, and stays idle until the VIP has moved.
start missed_sync on c probe tcp "$VIP:80" --every 25000 --for 27
sleep 5
heal
expect "$second resyncs the connections that it missed" wait_until 10 learned "$second"
expect "$second is fit for the VIP again" wait_until 20 all_fit
stop-agent "$first"
expect "the VIP is on $second" wait_until 2 holds "$second"
collect missed_sync
expect_eq "the connection that was opened while $second was cut off" "$(value end "$LINE") $(value echoed "$LINE")" "alive 2"

start-agent "$first"
expect "$first is back" wait_until 10 answers "$first"
expect "$first is withdrawn" show_output on "$first" lvs-agent withdraw
expect "no daemon is left there" no_daemons "$first"
