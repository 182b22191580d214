#!/bin/bash
# Connections that closed on the other director do not delay a drain: neither on the former holder,
# nor after the VIP has returned to it. Those that are still open do.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/open.sh"

# open_on DIRECTOR: its established connections.
open_on() { on "$1" ipvsadm -Ln | awk '$1 == "->" && $2 ~ /^10/ { n += $5 } END { print n }'; }
has_open() { [ "$(open_on "$1")" = "$2" ]; }
drains() { show_output on d1 lvs-agent drain r1 r2 r3 --yes --wait --timeout 3s; }
enable_all() { show_output on d1 lvs-agent enable r1 r2 r3 && wait_until 10 serves; }
move_to() { wait_until 30 could_take "$1" && show_output on d1 lvs-agent switchover web --to "$1"; }

wait_until 20 serves || give_up "the cluster does not serve"
first=$(holder) && second=$(other "$first")
# The second director forgets closed connections after a second, instead of two minutes.
on "$second" ipvsadm --set 0 1 0
opened "$VIP:80"
expect "the VIP moves" move_to "$second"
survived "first move" 10
expect "the former holder has stale entries" has_open "$first" 12
expect "a drain ignores them" drains
enable_all
sleep 2

opened "$VIP:80"
expect "the VIP returns" move_to "$first"
expect "only the open connections are active" wait_until 2 has_open "$first" 12
drains
expect_eq "exit status of a drain with open connections" $? 11
survived "second move" 10
expect "the drain ends once they close" drains
