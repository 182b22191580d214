#!/bin/bash
# Grows a cluster to 10, 30 and 150 agents, and prints for each size the time to join, the CPU
# time, traffic and memory per node, and the times to isolate a server and to fail over. Every join
# must succeed at the first call.
# lab: --figures --as-packaged --cluster none --real-servers 148 --memory 8192 --timeout 3600 -- one CPU runs 150 agents
. "$(dirname "$0")/../../lib.sh"

# In virtual time every size fits on any machine, but the CPU time includes the guest's slow system
# calls. `--kernel none --time real` measures it directly, and needs a core for every 30 agents.
# The limit of 280 needs LVS_SIZES, `--real-servers 278 --memory 14336` and a longer timeout.
SIZES=${LVS_SIZES:-10 30 150}
# The measurement covers one period of gossip's background rounds.
SETTLE_S=${LVS_SETTLE_S:-20} MEASURE_S=${LVS_MEASURE_S:-20}

# apply_pool COUNT: one HTTP service with the first COUNT real servers.
apply_pool() {
  local server
  {
    sed '/^\[\[service.server\]\]/,$d' "$LVS_LAB_CLUSTER"
    for server in $(seq -f 'r%.0f' "$1"); do printf '[[service.server]]\nname = "%s"\naddress = "%s"\n' "$server" "$(address "$server")"; done
  } >"$SCRATCH/pool.toml"
  on d1 lvs-agent apply --prune "$SCRATCH/pool.toml" >"$SCRATCH/applied" 2>&1 || { cat "$SCRATCH/applied" && give_up "the pool is not applied"; }
}
reachable() { [ "$(status d1 '[.nodes[] | select(.reachable)] | length')" = "$1" ]; }
healthy() { [ "$(status d1 '[.services[0].servers[] | select(.verdict == "up")] | length')" = "$1" ]; }

# grow SIZE HOST…: all hosts join at once.
grow() {
  local size=$1 host token begun now failed=''
  shift
  token=$(token d1 --uses $#)
  start-agent "$@"
  for host in "$@"; do wait_until 60 answers "$host" || give_up "the agent of $host does not answer"; done
  now_ms begun
  for host in "$@"; do on "$host" lvs-agent join 10.0.0.11 --token "$token" >"$SCRATCH/join.$host" 2>&1 & PIDS[$host]=$!; done
  for host in "$@"; do wait "${PIDS[$host]}" || { failed+=" $host" && tail -n 2 "$SCRATCH/join.$host"; }; done
  expect_eq "failed joins on the way to $size" "$failed" ""
  POLL=0.5 expect "d1 reaches all $size" wait_until 120 reachable "$size"
  now_ms now
  figure "join_ms.$size" "$((now - begun)) for $# nodes at once"
}

# usage HOST…: prints the hosts' total CPU time in microseconds, and the bytes that they have sent.
usage() {
  local host pid processes=() ports=()
  for host in "$@"; do
    for pid in ${AGENT_PIDS[$host]}; do processes+=("/proc/$pid/stat"); done
    ports+=("/sys/class/net/$host-0/statistics/rx_bytes")
  done
  echo "$(awk '{ ticks += $14 + $15 } END { printf "%.0f", ticks * 10000 }' "${processes[@]}") $(awk '{ n += $1 } END { printf "%.0f", n }' "${ports[@]}")"
}
# rss_kb HOST…: the workers' resident memory plus the guards' own, since they share the executable.
rss_kb() {
  pids "$@" | while read -r _ process pid; do
    awk -v field="$([ "$process" = worker ] && echo VmRSS: || echo RssAnon:)" '$1 == field { print $2 }' "/proc/$pid/status"
  done | awk '{ n += $1 } END { print n }'
}
# host_ms: the host's clock, which dates its files. In virtual time the guest never idles, so this
# advances by the guest's CPU time, unless the host is overloaded.
host_ms() { echo >>"$LVS_LAB_LOG/clock" && date -r "$LVS_LAB_LOG/clock" +%s%3N; }
# at_rest SIZE: the mean cost of the directors, and of five real servers that do not vote.
declare -A AGENT_PIDS=()
at_rest() {
  local size=$1 class host begun now cpu bytes cpu_before bytes_before count measured host_begun
  declare -A hosts=([director]="d1 d2") before=()
  hosts[real_server]=$(status d1 '[.nodes[] | select((.voter | not) and (.name | startswith("r"))) | .name][:5] | join(" ")')
  read -ra measured <<<"${hosts[*]}"
  for host in "${measured[@]}"; do AGENT_PIDS[$host]=$(agent-pids "$host" | cut -d ' ' -f 2); done
  sleep "$SETTLE_S"
  mark
  now_ms begun
  # shellcheck disable=SC2086
  for class in director real_server; do before[$class]=$(usage ${hosts[$class]}); done
  host_begun=$(host_ms)
  sleep "$MEASURE_S"
  now_ms now
  [ "$LVS_LAB_TIME" != virtual ] || figure "guest_cpu_ms_per_s_and_node.$size" $((($(host_ms) - host_begun) * 1000 / (now - begun) / size))
  for class in director real_server; do
    read -r cpu_before bytes_before <<<"${before[$class]}"
    # shellcheck disable=SC2086
    read -r cpu bytes < <(usage ${hosts[$class]})
    count=$(wc -w <<<"${hosts[$class]}")
    [ "$LVS_LAB_TIME" = virtual ] || figure "${class}_cpu_ms_per_s.$size" "$(awk "BEGIN { printf \"%.1f\", $((cpu - cpu_before)) / $((now - begun)) / $count }")"
    figure "${class}_sent_kbit_per_s.$size" $(((bytes - bytes_before) * 8 / (now - begun) / count))
  done
  for class in director real_server; do
    # shellcheck disable=SC2086
    figure "${class}_memory_kb.$size" $(($(rss_kb ${hosts[$class]}) / $(wc -w <<<"${hosts[$class]}")))
  done
  expect "no node of $size is reported unreachable at rest" not logged "node is unreachable" "${measured[@]}"
}

# Without IPVS, isolation is timed until the leader's verdict.
is_isolated() {
  if [ -e /proc/net/ip_vs ]; then not sends_to d1 "$1" && not sends_to d2 "$1"; else logged "marking a server down service=http server=$1 " "$LEADER" >/dev/null; fi
}
isolation() {
  local server times=()
  LEADER=$(status d1 .cluster.leader)
  for server in r6 r7 r8; do
    mark
    crash-web $server
    POLL=0.02 expect "$server of $1 is isolated" wait_until 10 is_isolated $server
    times+=("$WAITED")
    start-web $server
  done
  figure "isolation_ms.$1" "${times[*]}"
}

has_vip() { on "$1" ip -o address show dev eth0 | grep -qF " $VIP/"; }
failover() {
  local first
  # Without IPVS, a director can hold only a VIP without services.
  if [ ! -e /proc/net/ip_vs ]; then on d1 lvs-agent apply --prune "$SCRATCH/vip.toml" >/dev/null 2>&1 && sleep 3; fi
  wait_until 30 held || give_up "no director holds the VIP"
  first=$(holder)
  # The host's kernel may lack the filters that `cut` needs.
  ip link set "$first-0" nomaster
  POLL=0.01 expect "the VIP fails over among $1" wait_until 10 has_vip "$(other "$first")"
  figure "failover_ms.$1" "$WAITED"
  ip link set "$first-0" master br0
  POLL=0.5 expect "all $1 are reachable again" wait_until 60 reachable "$1"
}

# Each ARP request is flooded to all hosts. One CPU would spend most of the run on that.
for host in $HOSTS; do
  ip=$(address "$host")
  IFS=. read -r _ _ high low <<<"$ip"
  printf 'neighbour replace %s lladdr 02:00:0a:00:%02x:%02x dev eth0 nud permanent\n' "$ip" "$high" "$low"
done >"$SCRATCH/neighbours"
for host in $HOSTS; do on "$host" ip -batch "$SCRATCH/neighbours"; done

# form-cluster would need IPVS.
start-agent d1 d2
wait_until 30 both answers && on d1 lvs-agent init >/dev/null 2>&1 || give_up "no cluster"
on d2 lvs-agent join 10.0.0.11 --token "$(token d1 --roles director)" >/dev/null 2>&1 || give_up "d2 does not join"
vips_alone >"$SCRATCH/vip.toml"
on d1 lvs-agent apply --prune "$SCRATCH/vip.toml" >/dev/null || give_up "the VIP is not applied"
servers=0
for size in $SIZES; do
  # shellcheck disable=SC2046
  grow "$size" $(seq -f 'r%.0f' $((servers + 1)) $((size - 2)))
  servers=$((size - 2))
  apply_pool $servers
  POLL=0.5 expect "all $servers servers are up" wait_until 60 healthy $servers
  at_rest "$size"
  isolation "$size"
  failover "$size"
done
