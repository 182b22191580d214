#!/bin/bash
# As the first process of a container, the agent reaps orphans and passes signals on. `doctor` and
# `status` name a missing capability and a read-only /proc/sys, and a director that could not
# announce the VIP does not take it.
. "$(dirname "$0")/../../lib.sh"

READ_ONLY='mount --bind /proc/sys /proc/sys && mount -o remount,bind,ro /proc/sys'
# confined HOST MOUNTS CAPABILITIES ARG…: runs lvs-agent as PID 1.
confined() {
  on "$1" unshare --pid --fork --mount --mount-proc sh -c "$2"' && exec "$@"' - \
    setpriv --bounding-set="$3" --inh-caps=-all lvs-agent "${@:4}"
}
# contain HOST MOUNTS CAPABILITIES: restarts the host's agent that way. Sets $BOX to the job, and
# $INIT to its first process.
contain() {
  local before
  [ -z "$(agent-pids "$1")" ] || stop-agent "$1"
  before=$(first_processes)
  confined "$@" run >>"$LVS_LAB_LOG/$1.agent.log" 2>&1 </dev/null &
  BOX=$!
  wait_until 10 answers "$1" || give_up "the agent of $1 does not start"
  INIT=$(first_processes | grep -vxF "$before")
}
first_processes() { grep -lsE '^NSpid:\s+[0-9]+\s+1$' /proc/[0-9]*/status | cut -d / -f 3; }
zombies() { pgrep -c -P "$INIT" -r Z; }
reports() { status "$1" '.conditions[] | "\(.code) \(.severity) \(.message)"' | grep -qE -- "$2"; }

ACTIVE=$(holder) STANDBY=$(other "$(holder)")
on "$STANDBY" chmod 755 /etc/lvs-agent
setting "$STANDBY" '[[track]]' 'name = "orphans"' 'type = "command"' 'user = "root"' 'interval = "200ms"' \
  "command = \"echo >>$SCRATCH/runs; sleep 5 &\""

refused "a director without CAP_NET_RAW" 'error +privileges: .*CAP_NET_RAW' confined "$STANDBY" : -net_raw doctor
refused "one without CAP_NET_ADMIN" 'error +privileges: .*CAP_NET_ADMIN' confined "$STANDBY" : -net_admin doctor
show_output confined r1 "$READ_ONLY" +all doctor
expect "doctor names a read-only /proc/sys" grep -qE 'warning +privileges: .*/proc/sys is read-only' "$SCRATCH/last-output"

contain "$STANDBY" : -net_raw
expect "every node names the capability" wait_until 10 reports r2 '^capability_missing warning .*CAP_NET_RAW'
expect "the director is not eligible" wait_until 10 fitness_is "$ACTIVE" "$STANDBY 0 the agent lacks CAP_NET_RAW"
refused "a move to it" CAP_NET_RAW on "$ACTIVE" lvs-agent switchover web --to "$STANDBY"
stop-agent "$ACTIVE"
sleep 2
expect_eq "the holder without the other director" "$(holder)" ""
start-agent "$ACTIVE"
expect "that one serves again" wait_until 15 serves_client
expect_ge orphans "$(wc -l <"$SCRATCH/runs")" 10
expect_eq zombies "$(zombies)" 0

kill -TERM "$INIT"
wait "$BOX"
expect_eq "the exit status after SIGTERM" $? 0
contain "$STANDBY" "$READ_ONLY" +all
expect "a read-only /proc/sys is advice" wait_until 10 reports "$STANDBY" '^sysctls_read_only info '
expect "the director is eligible" wait_until 15 fitness_is r2 ""
kill -KILL "$(pgrep -o -P "$INIT")"
wait "$BOX"
expect_eq "the exit status after the guard is killed" $? 137
start-agent "$STANDBY"

stop-agent r1
on r1 sysctl -qw net.ipv4.conf.all.arp_ignore=0
contain r1 "$READ_ONLY" +all
expect "a server names the sysctl that it needs" wait_until 10 problem r1 'arp_ignore.*/proc/sys is read-only'

expect "the standby is fit" wait_until 15 fitness_is r2 ""
on "$ACTIVE" sysctl -qw net.ipv4.conf.eth0.arp_ignore=8
expect "a holder that ignores ARP hands the VIP over" wait_until 5 holds "$STANDBY"
