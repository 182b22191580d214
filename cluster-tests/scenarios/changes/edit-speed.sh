#!/bin/bash
# Time from the start of `server set` or `server add` until the change is in the kernels of both
# directors, with 10,000 servers configured. All agents and the command share the guest's one CPU.
# lab: --rarely --figures --as-packaged --time real --cluster none --real-servers 1 --memory 2048 --timeout 600 -- it loads two tables of 10,000 servers
. "$(dirname "$0")/../../lib.sh"
TIMES=${TIMES:-$(short_or_long 6 20)}
. "$(dirname "$0")/../../lib/phases.sh"

# file SERVICES SERVERS: SERVICES services with SERVERS servers each.
file() {
  vips_alone
  awk -v services="$1" -v servers="$2" 'BEGIN {
    for (n = 0; n < services; n++) {
      printf "[[service]]\nname = \"s%d\"\nvip = \"web\"\nport = %d\n", n, 1000 + n
      for (m = 0; m < servers; m++)
        printf "[[service.server]]\nname = \"m%d\"\naddress = \"10.1.%d.%d\"\nagentless = true\n", m, m / 250, m % 250 + 1
    }
  }'
}
vips_alone >"$SCRATCH/none.toml"
for host in d1 d2; do
  setting $host 'log = "info,lvs_cluster::raft::io::state_machine=debug,lvs_reconcile::task=debug"'
done
form-cluster --hosts d1,d2,r1 "$SCRATCH/none.toml" || give_up "no cluster"

is_full() { [ "$(on "$1" grep -c '^  -> 0A01' /proc/net/ip_vs)" = 10000 ]; }
# first_us HOST TEXT: the time of the host's first log line with TEXT since `mark`, in microseconds.
first_us() { date -d "$(logged "$2" "$1" | cut -d ' ' -f 1)" +%s%6N; }
# measure NAME ARGUMENT…: times one edit. Polling would compete for the CPU, so the times come from
# the logs. The shell on d1 reads the clock, so that entering the host is not counted.
measure() {
  local begun one two
  mark
  begun=$(on d1 bash -c 'echo "${EPOCHREALTIME/./}" && exec lvs-agent "$@" >/dev/null' - "${@:2}") || give_up "${*:2} fails"
  sleep 0.5
  for host in d1 d2; do POLL=0.5 wait_until 20 logged "changed the kernel" $host >/dev/null || give_up "${*:2} does not reach $host"; done
  one=$(first_us d1 "changed the kernel") two=$(first_us d2 "changed the kernel")
  keep "$1_commit_ms" $((($(first_us d1 "change applied") - begun) / 1000)) >/dev/null
  keep "$1_ms" $((((one > two ? one : two) - begun) / 1000)) >/dev/null
}

for table in 1000x10 10x1000; do
  file "${table%x*}" "${table#*x}" >"$SCRATCH/table.toml"
  on d1 lvs-agent apply "$SCRATCH/table.toml" >/dev/null 2>&1 || give_up "$table is not applied"
  POLL=2 expect "$table is in both kernels" wait_until 120 both is_full
  sleep 3
  for ((n = 1; n <= TIMES; n++)); do
    measure "$table.set" server set s5/m1 "weight=$((n + 1))"
    measure "$table.add" server add "s6/new$n" "10.2.0.$n" agentless=true
  done
  for edit in set add; do
    summary "$table.${edit}_commit_ms" - -
    missed "$table.${edit}_ms" 50 -
  done
done
