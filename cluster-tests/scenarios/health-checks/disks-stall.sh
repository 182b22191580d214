#!/bin/bash
# While every disk and log file stalls for a minute, failed servers leave, a recovered one returns,
# and the VIP fails over. No worker is restarted, and the events reach the disk afterwards.
# lab: --packages strace:strace -- the disks stall for a minute
. "$(dirname "$0")/../../lib.sh"

CALLS=write,writev,pwrite64,fsync,fdatasync,ftruncate,rename,renameat,renameat2,unlink,unlinkat
tracers=()
for host in d1 d2 r1 r2 r3; do
  args=()
  for file in $(on $host find /var/lib/lvs-agent); do args+=(-P "$file" -P "$file.new"); done
  for pid in $(agent-pids $host | awk '$1 != "runner" { print $2 }'); do
    args+=(-p "$pid" -P "$(readlink "/proc/$pid/fd/2")")
  done
  on $host strace -f -qq -o /dev/null -e trace=$CALLS -e inject=$CALLS:delay_enter=60s "${args[@]}" 2>/dev/null &
  tracers+=($!)
done
sleep 0.5
now_ms began
active=$(holder) && standby=$(other "$active")
workers=$(pids "$standby" r1 r2 r3)

for server in r1 r2; do
  crash-web $server
  expect "$server leaves on both directors" wait-pool $server d1 d2 --out --within 5
  sleep 8
done
start-web r1
expect "r1 returns" wait_until 15 both sends_to r1
expect "status responds" answers "$standby"

power-off "$active"
expect "the standby takes over" wait_until 2 holds "$standby"
sleep 1
start after on c probe http "http://$VIP/" --every 50 --for 2
collect after
expect_eq "failed requests after the failover" "$(value failed "$LINE")" 0
crash-web r3
expect "r3 leaves too" wait-pool r3 "$standby" --out --within 10

now_ms now
sleep $((61 - (now - began) / 1000))
expect_eq "the agents' processes" "$(pids "$standby" r1 r2 r3)" "$workers"
kill "${tracers[@]}" 2>/dev/null
expect "the takeover reaches the disk" wait_until 10 on "$standby" grep -q 'took over from' /var/lib/lvs-agent/events.jsonl
