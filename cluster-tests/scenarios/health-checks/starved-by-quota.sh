#!/bin/bash
# One director and then both share a CPU quota of 10% with a busy loop. No VIP moves, no healthy server
# leaves, and nothing is critical. A server that crashes still leaves. keepalived gets the same first.
# lab: --time real --cluster none --timeout 600 -- virtual time does not count CPU time
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"

CGROUPS=$SCRATCH/cgroups
mkdir "$CGROUPS" && mount -t cgroup2 cgroup "$CGROUPS" && echo +cpu >"$CGROUPS/cgroup.subtree_control"
mkdir "$CGROUPS"/d{1,2}
[ -e "$CGROUPS/d1/cpu.max" ] || give_up "this kernel lacks CONFIG_CFS_BANDWIDTH"

SPINNING=()
spin_in() { echo $BASHPID >"$CGROUPS/$1/cgroup.procs" && while :; do :; done; }
# limit HOST: its balancer's processes and the loop share 100 ms in every second.
limit() {
  local pid
  for pid in $("${BALANCER}_pids" "$1"); do echo "$pid" >"$CGROUPS/$1/cgroup.procs"; done
  echo '100000 1000000' >"$CGROUPS/$1/cpu.max"
  start "spin-$1" spin_in "$1" && SPINNING+=("spin-$1")
}
unlimit() { end "${SPINNING[@]}" && SPINNING=() && echo max | tee "$CGROUPS"/d{1,2}/cpu.max >/dev/null; }
throttled_ms() { awk '$1 == "throttled_usec" { sum += $2 } END { print int(sum / 1000) }' "$CGROUPS"/d{1,2}/cpu.stat; }
keepalived_pids() { local part && for part in pid vrrp check; do keepalived_pid "$1" $part; done; }
agent_pids() { agent-pids "$1" | cut -d ' ' -f 2; }
is_out() { ! sends_to "$(holder)" "$1"; }
events() { ask r3 events --json | jq -r "select($1) | .text"; }
starve_both() {
  local before && before=$(throttled_ms)
  traffic 300
  limit "$first" && sleep 20
  limit "$(other "$first")" && sleep 30
  expect_ge "$BALANCER.throttled_ms" $(($(throttled_ms) - before)) 40000
}
crash_a_server() {
  crash-web r1
  POLL=0.25 expect "$BALANCER: a crashed program leaves" wait_until 30 is_out r1
  figure "$BALANCER.crash_ms" "$WAITED"
}

echo "== keepalived"
BALANCER=keepalived first=d1
keepalived_setup 'advert_int 1'
starve_both
end probe watch
collect probe && figure keepalived.failed "$(value failed "$LINE")"
collect watch && figure keepalived.moves "$(value changes "$LINE")"
crash_a_server
unlimit
keepalived_teardown

echo "== lvs-agent"
BALANCER=agent
form-cluster "$LVS_LAB_CLUSTER" && wait_until 60 serves || give_up "the cluster does not serve"
first=$(holder)
sleep 10
starve_both
undisturbed
expect_eq "servers that were found down" "$(events '.kind == "server-down"')" ""
expect "a warning names the cause" problem r3 'short of CPU'
crash_a_server
unlimit
POLL=1 expect "the warning ends" wait_until 30 not problem r3 'short of CPU'
expect "the VIP has stayed" holds "$first"
expect_eq "critical events" "$(events '.text | test("critical")')" ""

echo "== So little that heartbeats are missing"
worker_pid() { agent-pids "$first" | sed -n 's/^worker //p'; }
worker=$(worker_pid)
limit "$first" && echo '2000 1000000' >"$CGROUPS/$first/cpu.max"
sleep 13 && unlimit && sleep 5
expect_eq "the worker's process" "$(worker_pid)" "$worker"
expect "the VIP has stayed again" holds "$first"
scheduling() { ps -Lo cls=,comm= -p "$(agent_pids "$first" | paste -sd ,)" | awk -v name="$1" '$2 == name { print $1 }'; }
expect_eq "the scheduling of the thread that forks workers" "$(scheduling guard-workers)" FF
expect_eq "that of the worker's threads" "$(scheduling decisions)" TS
