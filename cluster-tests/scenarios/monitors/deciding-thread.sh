#!/bin/bash
# The thread of health checks, gossip and Raft opens no file and lists no IPVS table, whatever the
# cluster does: changes, a failed server, a switchover, scrapes, verify and a CA rotation.
# lab: --gate --cluster none --packages strace:strace
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/lifecycle.sh"

for host in d1 d2; do setting $host '[http]' 'listen = "127.0.0.1:7480"'; done
form-cluster "$LVS_LAB_CLUSTER" >/dev/null || give_up "the cluster could not be formed"

# trace HOST THREAD: records the calls that name a file or sync one, and those that open a socket.
tracers=()
trace() {
  local worker thread
  worker=$(agent-pids "$1" | awk '$1 == "worker" { print $2 }')
  thread=$(grep -lx "$2" /proc/"$worker"/task/*/comm | awk -F/ 'NR == 1 { print $5 }')
  [ -n "$thread" ] || give_up "the worker of $1 has no thread $2"
  strace -qq -o "$SCRATCH/$1.$2" -e trace=%file,fsync,fdatasync,socket -p "$thread" &
  tracers+=($!)
}
for host in d1 d2 r1; do trace $host decisions; done
trace d1 kernel
sleep 0.5

expect "a change succeeds" apply_weight d1 2
crash-web r1
expect "r1 leaves" wait-pool r1 d1 d2 --out --within 5
start-web r1
expect "r1 returns" wait_until 10 both sends_to r1
for command in events verify 'ipvs list' 'ca rotate'; do
  # shellcheck disable=SC2086
  expect "$command succeeds" on d1 lvs-agent $command
done
expect "a switchover succeeds" on "$(holder)" lvs-agent switchover
expect "a scrape succeeds" on d1 curl -sf -o /dev/null http://127.0.0.1:7480/metrics
sleep 3
kill "${tracers[@]}"
wait "${tracers[@]}"

# IPVS is listed through generic netlink, and the firewall through netfilter's.
slow_calls() { awk '!/^(socket\(|---|\+\+\+)/ || /NETLINK_(GENERIC|NETFILTER|SOCK_DIAG)/' "$SCRATCH/$1"; }
expect_ge calls_of_the_kernel_thread "$(slow_calls d1.kernel | wc -l)" 1
for host in d1 d2 r1; do
  expect_eq "the slow calls on $host" "$(slow_calls $host.decisions | sort -u | head -n 5)" ''
done
