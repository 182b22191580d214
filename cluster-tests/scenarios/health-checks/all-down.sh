#!/bin/bash
# The maximum number of checked servers fails at once, then recovers. Measures how soon the verdicts
# are committed and reach IPVS, and checks that the Raft leader does not change.
# lab: --cluster none --memory 3072 --timeout 1800 --rarely -- three checkers probe 16,000 servers every second
. "$(dirname "$0")/../../lib.sh"

# All servers are addresses routed to r1, which runs no agent. They are outside the directors'
# subnets, so no director probes the NAT return path.
SERVICES=16 SERVERS=1024
vips_alone >"$SCRATCH/none.toml"
{
  cat "$SCRATCH/none.toml"
  for ((n = 0; n < SERVICES; n++)); do
    printf '[[service]]\nname = "s%d"\nvip = "web"\nport = %d\nforward = "nat"\n' $n $((1000 + n))
    printf '[service.check]\ntype = "tcp"\ninterval = "1s"\nin_path = false\n'
    for ((m = 0; m < SERVERS; m++)); do
      printf '[[service.server]]\nname = "m%d"\naddress = "10.1.%d.%d"\nport = 80\nagentless = true\n' $m $((4 * n + m / 256)) $((m % 256))
    done
  done
} >"$SCRATCH/all.toml"
for host in d1 d2 r2; do on $host ip route add 10.1.0.0/16 via 10.0.0.21; done
on r1 ip route add local 10.1.0.0/16 dev lo
form-cluster --hosts d1,d2,r2 "$SCRATCH/none.toml" || give_up "no cluster"
on d1 lvs-agent apply "$SCRATCH/all.toml" >/dev/null || give_up "it is not applied"

count() { on "$1" grep -cE '^  -> 0A01\S+ +Masq +[1-9]' /proc/net/ip_vs; }
all_in() { [ "$(count "$1")" = $((SERVICES * SERVERS)) ]; }
# One server per service stays in rotation, so that a wrong check cannot empty a pool.
all_out() { [ "$(count "$1")" = $SERVICES ]; }
leader() { status d1 .cluster.leader; }
POLL=0.5 expect "both directors have all servers" wait_until 90 both all_in
# Other checkers report healthy servers to d1 as a bitmap, without a reason text.
bits() { [ "$(on d1 lvs-agent status --service s0 --json | jq '[.services[0].servers[].votes[] | select(.state == "up" and .reason == "passed")] | length')" -gt $SERVERS ]; }
POLL=0.5 expect "d1 has the votes of the others" wait_until 60 bits
led=$(leader)
# committed: prints the number of verdicts committed since `mark`, and the time of the last commit.
committed() {
  local log=$LVS_LAB_LOG/$led.agent.log
  tail -n +$((${MARK[$log]} + 1)) "$log" | awk '/health state changes committed/ { at = $1; sub(/.*servers=/, ""); servers += $1 } END { print servers + 0, at }'
}
all_committed() { [ "$(committed | cut -d ' ' -f 1)" -ge $((SERVICES * SERVERS)) ]; }
# changes NAME FAULT KERNELS: FAULT flips each server's verdict once. All changes must be committed
# and in both kernels within 5 s.
changes() {
  local begun now servers at
  mark
  now_ms begun
  "$2" r1
  POLL=0.25 expect "$1: both kernels have it" wait_until 15 both "$3"
  now_ms now
  POLL=0.25 wait_until 5 all_committed
  read -r servers at < <(committed)
  expect_eq "$1: verdicts that were committed" "$servers" $((SERVICES * SERVERS))
  expect_le "$1.committed_ms" $(($(date -d "$at" +%s%3N) - begun)) 5000
  expect_le "$1.in_kernels_ms" $((now - begun)) 5000
}
changes down crash-web all_out
changes back start-web all_in
expect_eq "the leader" "$(leader)" "$led"
