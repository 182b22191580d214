#!/bin/bash
# r1's web server crashes. It is out of rotation on both directors within 2 s, connections to other
# servers are unaffected, and it returns after recovery.
# lab: --gate --both-kernels
. "$(dirname "$0")/../../lib.sh"

director=$(holder)
for n in 1 2 3 4 5 6; do start "echo$n" on c probe tcp "$VIP:80" --every 20 --for 12; done
sleep 1
on_r1=$(on "$director" ipvsadm -Lnc | awk '/ESTABLISHED/ && $NF == "10.0.0.21:80"' | wc -l)
figure echo_connections_on_r1 "$on_r1"

start probe on c probe http "http://$VIP/" --every 10 --for 8
now_ms crash
crash-web r1
expect "both directors isolate r1" wait-pool r1 d1 d2 --out --within 5
now_ms now
expect_le isolation_ms $((now - crash)) 2000
on d1 lvs-agent status
sleep 1
start after on c probe http "http://$VIP/" --every 10 --for 2
collect after
expect_eq "failed requests once isolated" "$(value failed "$LINE")" 0
collect probe
figure failed_requests "$(value failed "$LINE")"

now_ms recovery
start-web r1
expect "r1 is back on both directors" wait_until 10 both sends_to r1
now_ms now
figure recovery_ms $((now - recovery))
show_output on d1 lvs-agent explain r1
expect "explain shows since when it is up" grep -qE 'changed +[0-9a-z ]+ ago, [^ ]+: is up \(200 in ' "$SCRATCH/last-output"
expect "explain reports why it was down" grep -qE ' ago, [^ ]+: is down \(' "$SCRATCH/last-output"
start after on c probe http "http://$VIP/" --every 10 --for 2
collect after
expect_eq "failed requests after recovery" "$(value failed "$LINE")" 0
expect_ge requests_of_r1_after_recovery "$(requests r1 "$LINE")" 1

reset=0
for n in 1 2 3 4 5 6; do
  collect "echo$n"
  if [ "$(value end "$LINE")" = reset ]; then reset=$((reset + 1)); else expect_le "stall_ms.echo$n" "$(value stall_ms "$LINE")" 50; fi
done
expect_eq "reset connections" "$reset" "$on_r1"
