#!/bin/bash
# CPU time, wake-ups and memory of idle agents in a cluster of 6 nodes (and 30 with --long) with one
# leased VIP, compared with keepalived. Real servers are also measured with a checked service.
# lab: --rarely --as-packaged --kernel none --time real --cluster none --real-servers 28 --timeout 300 -- thirty agents run in real time on the host kernel, because virtual time does not count CPU time
. "$(dirname "$0")/../../lib.sh"

# join_all TOKEN HOST…: starts the agents and joins them, eight at a time. Thirty agents overload a
# small machine, so a failed join is retried once.
join_all() {
  local token=$1 host
  shift
  start-agent "$@"
  for host in "$@"; do wait_until 30 answers "$host" || give_up "the agent of $host does not answer"; done
  while [ $# -gt 0 ]; do
    for host in "${@:1:8}"; do join "$host" "$token" & PIDS[$host]=$!; done
    for host in "${@:1:8}"; do wait "${PIDS[$host]}" || join "$host" "$token" || tail -n 2 "$SCRATCH/join.$host"; done
    shift $(($# < 8 ? $# : 8))
  done
}
join() { on "$1" lvs-agent join 10.0.0.11 --token "$2" >"$SCRATCH/join.$1" 2>&1; }
settled() { [ "$(status d1 '[([.nodes[] | select(.reachable)] | length), (.cluster.voters | length)] | @csv')" = "$1,3" ]; }

# has_keepalived NAME LINE…: runs keepalived on the client with one VRRP instance. The lines set its
# advertisement interval. Its checkers need IPVS; without it only the VRRP process and its parent
# run.
has_keepalived() {
  local name=$1 checkers=''
  shift
  [ ! -e /proc/net/ip_vs ] || checkers="virtual_server 10.0.0.200 80 {
  delay_loop 1
  lb_algo wlc
  lb_kind DR
  protocol TCP
  $(for server in r1 r2 r3; do echo "real_server $(address $server) 80 { HTTP_GET { url { path / status_code 200 } connect_timeout 1 } }"; done)
}"
  printf '%s\n' 'global_defs {' '  vrrp_garp_master_refresh 0' '}' 'vrrp_instance web {' '  interface eth0' '  virtual_router_id 51' '  priority 100' '  state MASTER' \
    "$@" '  virtual_ipaddress { 10.0.0.200/32 }' '}' "$checkers" >"$SCRATCH/$name.conf"
  on c keepalived -n -l -f "$SCRATCH/$name.conf" -p "$SCRATCH/$name.pid" -r "$SCRATCH/$name.vrrp" -c "$SCRATCH/$name.check" >"$LVS_LAB_LOG/$name.log" 2>&1 &
  expect "$name holds an address" wait_until 10 keepalived_holds
}
keepalived_holds() { on c ip -o addr show dev eth0 | grep -q ' 10.0.0.200/32 '; }
end_keepalived() { kill "$(cat "$SCRATCH/$1.pid")" && wait_until 10 not keepalived_holds; }
keepalived_pids() { local parent && parent=$(cat "$SCRATCH/$1.pid") && echo "$parent" && pgrep -P "$parent"; }

# spent PID: prints CPU time in microseconds and the number of wake-ups. Assumes that no thread
# exits before the process does.
spent() {
  echo "$(awk '{ ns += $1 } END { printf "%d", ns / 1000 }' /proc/"$1"/task/*/schedstat)" \
    "$(awk '$1 == "voluntary_ctxt_switches:" { n += $2 } END { print n }' /proc/"$1"/task/*/status)"
}
declare -A CPU=() WOKEN=() RSS=() OWN=() NODES=() GOAL=()
# goals CLASS MS WAKEUPS RSS: "-" means no goal.
goals() { GOAL[$1]="$2 $3 $4"; }
read_all() { # SIGN
  local class host pid cpu woken
  while read -r class host pid; do
    read -r cpu woken < <(spent "$pid")
    CPU[$class]=$((${CPU[$class]:-0} + $1 * cpu)) WOKEN[$class]=$((${WOKEN[$class]:-0} + $1 * woken))
  done <"$SCRATCH/classes"
}
read_memory() {
  local class host pid
  while read -r class host pid; do
    RSS[$class]=$((${RSS[$class]:-0} + $(awk '$1 == "VmRSS:" { print $2 }' "/proc/$pid/status")))
    OWN[$class]=$((${OWN[$class]:-0} + $(own_kb "$pid" "$class")))
  done <"$SCRATCH/classes"
}
# own_kb PID CLASS: memory that is not mapped from the executable. keepalived's processes share such
# memory, so PSS is used for them. PSS would be too low for the agent, because all nodes share one
# executable here.
own_kb() {
  case $2 in
  keepalived*) awk '$1 == "Pss:" { print $2 }' "/proc/$1/smaps_rollup" ;;
  *) awk '$1 == "RssAnon:" { print $2 }' "/proc/$1/status" ;;
  esac
}
# measure SECONDS: measures the processes listed as "CLASS HOST PID" in $SCRATCH/classes. Prints
# per-node figures for each class and appends a row to the table.
measure() {
  local begun now class name value ms wakeups rss
  now_ms begun
  read_all -1
  sleep "$1"
  read_all 1
  now_ms now
  read_memory
  for class in $(cut -d ' ' -f 1 "$SCRATCH/classes" | sort -u); do
    NODES[$class]=$(awk -v class="$class" '$1 == class { print $2 }' "$SCRATCH/classes" | sort -u | wc -l)
    read -r ms wakeups rss <<<"${GOAL[$class]:-- - -}"
    # In tenths, because some processes use less than 1 ms per second.
    value=$((CPU[$class] * 10 / (now - begun) / NODES[$class]))
    figure "${class}_ms_per_s" "$((value / 10)).$((value % 10))$(of_goal "$ms")"
    figure "${class}_wakeups_per_s" "$((WOKEN[$class] * 1000 / (now - begun) / NODES[$class]))$(of_goal "$wakeups")"
    figure "${class}_rss_kb" "$((RSS[$class] / NODES[$class]))$(of_goal "$rss")"
    figure "${class}_own_kb" $((OWN[$class] / NODES[$class]))
    printf '%-22s %5s %4s %7s %4s %7s %6s %7s\n' "$class" "$((value / 10)).$((value % 10))" "$ms" $((WOKEN[$class] * 1000 / (now - begun) / NODES[$class])) "$wakeups" \
      $((RSS[$class] / NODES[$class])) "$rss" $((OWN[$class] / NODES[$class])) >>"$SCRATCH/table"
  done
}
of_goal() { [ "$1" = - ] || echo " (goal $1)"; }
has_leader() { [ "$(status d1 '.cluster.leader // ""')" != "" ]; }
# Assigns each agent process to a class. The suffix marks the classes of the large cluster.
classify() { # SUFFIX HOST…
  local suffix=$1 leader voters holder class
  shift
  wait_until 10 has_leader || give_up "there is no leader"
  leader=$(status d1 .cluster.leader) voters=" $(status d1 '.cluster.voters | join(" ")') " holder=$(holder)
  pids "$@" | while read -r host process pid; do
    case $process in
    worker) if [ "$host" = "$leader" ]; then class=leader; elif [[ $voters == *" $host "* ]]; then class=worker; else class=learner; fi ;;
    guard) if [ "$host" = "$holder" ]; then class=guard_with_vip; elif [[ $voters == *" $host "* ]]; then class=voting_guard; else class=guard; fi ;;
    *) continue ;;
    esac
    echo "$class$suffix $host $pid"
  done >"$SCRATCH/classes"
}

goals worker - - 45000
goals leader - - 45000
goals learner 3 - 45000
goals guard 2 - -
goals guard_with_vip 2 - -

# With LVS_TASKS=1 the workers log the cost of each task, which adds to the totals.
[ -z "${LVS_TASKS:-}" ] || for host in d1 r3; do setting $host 'log = "info,lvs_agent::tasks=trace"'; done
# tasks HOST: its last account of each task. The tasks of chitchat and openraft have none.
tasks() {
  tail -n +$((MARK[$LVS_LAB_LOG/$1.agent.log] + 1)) "$LVS_LAB_LOG/$1.agent.log" |
    sed -n 's/.*cost of a task wakeups=\([0-9]*\) cpu_us=\([0-9]*\) ms=\([0-9]*\) task=/\1:\2:\3:/p' |
    awk -F : -v host="$1" '{ last[$4] = sprintf("%s %5.2f ms/s %5.1f wakes/s %s", host, $2 / $3, $1 * 1000 / $3, $4) }
      END { for (task in last) print last[task] }' | sort -k 2,2nr
}

start-agent d1
expect "the agent of d1 answers" wait_until 30 answers d1
on d1 lvs-agent init >"$SCRATCH/init" 2>&1 || { cat "$SCRATCH/init" && give_up "no cluster"; }
join_all "$(token d1 --roles director)" d2
join_all "$(token d1 --roles real-server --uses 4)" r1 r2 r3 r4
# A cluster without services needs no IPVS, so this runs on any kernel.
printf '%s\n' '[[vip]]' 'name = "web"' "addresses = [\"$VIP\"]" 'interface = "eth0"' >"$SCRATCH/vip.toml"
on d1 lvs-agent apply --prune "$SCRATCH/vip.toml" || give_up "the VIP is not applied"
expect "the VIP is held" wait_until 10 held
expect "all six are reachable and three vote" wait_until 60 settled 6
has_keepalived keepalived_1s '  advert_int 1'
# Work caused by joins ends within seconds.
sleep 15
mark
classify '' d1 d2 r1 r2 r3 r4
for pid in $(keepalived_pids keepalived_1s); do echo "keepalived_1s c $pid"; done >>"$SCRATCH/classes"
[ -e /proc/net/ip_vs ] || echo "keepalived's checkers are not measured: this kernel has no IPVS, without which they do not start"
measure 20
tasks d1
expect_le worker_memory_kb $((RSS[worker] / NODES[worker])) 45000
expect_le leader_memory_kb $((RSS[leader] / NODES[leader])) 45000
# The guard shares its pages of the executable with the worker, whose bound includes them.
expect_le guard_own_memory_kb $((OWN[guard_with_vip] / NODES[guard_with_vip])) 4000
end_keepalived keepalived_1s

# Real servers need no IPVS to configure the VIP, watch their listener and check each other.
on d1 lvs-agent apply --prune "$LVS_LAB_CLUSTER" >/dev/null 2>&1
expect "r3 serves the VIP" wait_until 10 vip_on_lo r3
has_keepalived keepalived_50ms '  version 3' '  advert_int 0.05'
sleep 8
mark
classify _serving r1 r2 r3
for pid in $(keepalived_pids keepalived_50ms); do echo "keepalived_50ms c $pid"; done >>"$SCRATCH/classes"
measure 20
tasks r3
end_keepalived keepalived_50ms

if [ -n "${LVS_LONG:-}" ]; then
  on d1 lvs-agent apply --yes --prune "$SCRATCH/vip.toml" >/dev/null || give_up "the service stays"
  many=$(seq -f 'r%.0f' 5 28)
  # shellcheck disable=SC2086
  join_all "$(token d1 --roles real-server --uses 24)" $many
  expect "all thirty are reachable and three vote" wait_until 90 settled 30
  sleep 10
  # shellcheck disable=SC2086
  classify _of_30 d1 d2 r1 r2 r3 r4 $many
  measure 20
fi

echo
printf '%-22s %5s %4s %7s %4s %7s %6s %7s\n' '' ms/s goal wakes/s goal rss_kB goal own_kB
cat "$SCRATCH/table"
echo "ms/s: CPU time per node; rss: resident memory; own: rss without the executable, which worker and guard share"
echo "(keepalived: PSS, including the executable). An agent's total is the worker's rss plus the guard's own."
figure agent_memory_kb $((RSS[worker] / NODES[worker] + OWN[guard_with_vip]))
figure keepalived_memory_kb "${OWN[keepalived_1s]}"
