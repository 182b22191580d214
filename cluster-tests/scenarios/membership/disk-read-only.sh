#!/bin/bash
# A director starts with a read-only data directory. It reports that, takes the VIP, and catches up
# once it can write.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/disk.sh"

sleep 1
stop-agent d1
on d1 mount --bind -o ro $DATA $DATA
start-agent d1
expect "it reports its disk" wait_until 10 problem d2 "Read-only file system"
expect "the others still make changes" on d2 lvs-agent node label r1 rack=a
power-off d2
expect "it takes the VIP" wait_until 5 holds d1
expect "clients are served" wait_until 2 serves_client
expect "it follows a server's health" follows_health d1 r3
power-on d2
on d1 mount -o remount,bind,rw $DATA
is_healthy() { on "$1" lvs-agent health >/dev/null; }
expect "the conditions end" wait_until 20 both is_healthy
expect "it has caught up" have_revision "$(status d2 .cluster.revision)" d1
