#!/bin/bash
# The leader's CPU time while 28 real servers join at once, and with 30 idle nodes. Runs on the host
# kernel, because virtual time does not count CPU time.
# lab: --rarely --kernel none --time real --cluster none --real-servers 28 --zones 3 --timeout 600 -- thirty agents start and join in real time, and twenty seconds are measured
. "$(dirname "$0")/../../lib.sh"

# No services are applied, so the kernel needs no IPVS and their cost is not measured.
servers=$(seq -f 'r%.0f' 28)
start-agent d1
expect "the agent of d1 answers" wait_until 30 answers d1
on d1 lvs-agent init >"$SCRATCH/init" 2>&1 || { cat "$SCRATCH/init" && give_up "no cluster"; }
for host in d2 $servers; do start-agent "$host"; done
for host in d2 $servers; do wait_until 60 answers "$host" || give_up "the agent of $host does not answer"; done
on d2 lvs-agent join 10.0.0.11 --token "$(token d1 --roles director)" >"$SCRATCH/join.d2" 2>&1 || { cat "$SCRATCH/join.d2" && give_up "d2 is not in"; }

worker() { agent-pids "$1" | awk '$1 == "worker" { print $2; exit }'; }
cpu_ms() { awk '{ print ($14 + $15) * 10 }' "/proc/$1/stat"; }
sent_bytes() { cat "/sys/class/net/d1-0/statistics/rx_bytes"; }
join=$(token d1 --uses 28)
leader=$(worker d1) begun=0 now=0
now_ms begun
cpu=$(cpu_ms "$leader") bytes=$(sent_bytes)
# A join may time out on a busy machine, so retry.
join_in_time() { wait_until 120 on "$1" lvs-agent join 10.0.0.11 10.0.0.12 --token "$join"; }
for server in $servers; do join_in_time "$server" >"$SCRATCH/join.$server" 2>&1 & PIDS[$server]=$!; done
failed=''
for server in $servers; do wait "${PIDS[$server]}" || { failed+=" $server" && tail -n 2 "$SCRATCH/join.$server"; }; done
expect_eq "nodes that failed to join" "$failed" ""
all_reachable() { [ "$(status d1 '[.nodes[] | select(.reachable)] | length')" = 30 ]; }
expect "all 30 are reachable" wait_until 60 all_reachable
now_ms now
figure all_in_ms $((now - begun))
figure leader_cpu_ms_while_joining $(($(cpu_ms "$leader") - cpu))
figure leader_bytes_while_joining $(($(sent_bytes) - bytes))

three() { [ "$(status d1 '.cluster.voters | length')" = 3 ]; }
expect "three nodes vote" wait_until 120 three
other=$(worker r9)
cpu=$(cpu_ms "$leader") cpu_r9=$(cpu_ms "$other") bytes=$(sent_bytes)
now_ms begun
sleep 20
now_ms now
spent() { echo $(($1 * 1000 / (now - begun))); }
figure leader_cpu_ms_per_s_at_rest "$(spent $(($(cpu_ms "$leader") - cpu)))"
figure r9_cpu_ms_per_s_at_rest "$(spent $(($(cpu_ms "$other") - cpu_r9)))"
figure leader_bytes_per_s_at_rest "$(spent $(($(sent_bytes) - bytes)))"
figure leader_memory_kb "$(awk '$1 == "VmRSS:" { print $2 }' "/proc/$leader/status")"
figure leader "$(status d1 .cluster.leader)"
