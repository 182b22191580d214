#!/bin/bash
# No worker can start on any node for up to a minute, which is longer than the guards' grace period.
# No request fails, and no VIP moves.
. "$(dirname "$0")/../../lib.sh"

log=/var/lib/lvs-agent/raft.redb
first=$(holder)
mark
start probe on c probe http "http://$VIP/" --every 5 --for 80
start watch watch-holders --every 20 --arp-every 500 --for 80
workers() { local host && for host in "$@"; do agent-pids "$host" | awk '$1 == "worker" { print $2 }'; done; }
for host in d1 d2 r1 r2 r3; do
  # Replace the Raft log with a directory, so that no worker can open it.
  on "$host" sh -c "mv $log $log.away && mkdir $log" || give_up "the log of $host stays"
done
# The holder's goes last. If its grace period ends first, even by milliseconds, the standby is still
# the fitter director and may be handed the VIP.
workers "$([ "$first" = d1 ] && echo d2 || echo d1)" r1 r2 r3 | xargs kill -9
sleep 0.05
workers "$first" | xargs kill -9
last_resort() { logged "worker down for too long" "$1"; }
for host in d1 d2; do expect "$host is the last resort after a while" wait_until 15 last_resort $host; done
sleep "$(short_or_long 15 45)"
expect "$first holds on" holds "$first"
for host in d1 d2 r1 r2 r3; do on "$host" sh -c "rmdir $log && mv $log.away $log"; done
answering() { local host && for host in d1 d2 r1 r2 r3; do answers $host || return 1; done; }
expect "the workers are back" wait_until 10 answering
undisturbed
expect "the cluster serves" serves
