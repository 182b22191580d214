#!/bin/bash
# With a million connection entries, 200,000 routes and 1,000 links on each director, and 100,000
# sockets on a server, no routine event breaks more connections than under keepalived with its sync
# daemon. No command claims more than it did, `status` stays quick, and the guard stays small.
# lab: --rarely --figures --as-packaged --time real --cluster none --memory 4096 --kernel-arg ip_vs.conn_tab_bits=20 --packages /usr/bin/python3:python3 --timeout 1800 -- it fills the tables twice, and deadlines need real time
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/phases.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"
. "$(dirname "$0")/../../lib/sync.sh"

# PERCENT scales the site, and 0 leaves it empty. With PEERS=agent no connection may break.
PERCENT=${PERCENT:-100} PEERS=${PEERS:-keepalived agent} REST_S=${REST_S:-30} CRASHES=${CRASHES:-3}
# A guest before Linux 6.16 has slow system calls, and cannot run five agents in real time. There,
# SLOW_GUEST=1 leaves r2 and r3 without one, and chooses the slowest timing and fewer requests.
SLOW_GUEST=${SLOW_GUEST:-0}
ENTRIES=$((PERCENT * 10000)) ROUTES=$((PERCENT * 2000)) LINKS=$((PERCENT * 10)) SOCKETS=$((PERCENT * 1000))
TOOL=(/usr/bin/python3 -IS "$(readlink -f "$(dirname "$0")/../../lib/busy-site.py")")
EVENTS='crash drain switchover restart power_loss'
declare -A RESULT=()
record() { RESULT[$PEER.$1]=$2 && figure "$PEER.$1" "$2"; }
is_ready() { grep -qs ready "$SCRATCH/$1"; }

# The bulk entries have a service of their own on port 7, so its counters tell what became of them.
# counted DIRECTOR COLUMN: sums the active (5) or inactive (6) connections.
counted() { on "$1" ipvsadm -Ln -t "$VIP:7" | awk -v column="$2" '$1 == "->" { sum += $column } END { print sum + 0 }'; }
is_filled() { [ "$(counted "$1" 5)" -ge $((ENTRIES / 2)) ] && [ "$(counted "$1" 6)" -ge $((ENTRIES / 2)) ]; }
# A daemon that falls behind drops messages, so this may have to be repeated.
fill_connections() { both fill_table && sleep 1 && both is_filled; }
fill_table() {
  local daemon && daemon=$(on "$1" ipvsadm -L --daemon | sed -n 's/^backup.*mcast=\([^,]*\),.*group=\([^,]*\), port=\([0-9]*\).*/\1 \2 \3/p')
  # shellcheck disable=SC2086
  on "$1" nice -n 19 "${TOOL[@]}" connections "$VIP" 7 $ENTRIES $daemon
}
fill_network() {
  local n
  for ((n = 0; n < LINKS; n++)); do
    echo "link add busy$n up type dummy"
    echo "address add 172.16.$((n / 250)).$((n % 250 + 1))/32 dev busy$n"
  done >"$SCRATCH/links"
  on "$1" ip -batch "$SCRATCH/links" && on "$1" "${TOOL[@]}" routes busy0 $ROUTES &&
    [ "$(on "$1" awk '$1 == "Prefixes:" { print $2; exit }' /proc/net/fib_triestat)" -ge $ROUTES ]
}
fill_site() {
  STILL_OPEN=$((ENTRIES / 2))
  [ "$PERCENT" -gt 0 ] || return 0
  both fill_network || give_up "the links and routes are missing"
  start "sockets.$PEER" on r1 "${TOOL[@]}" sockets $SOCKETS
  disown
  POLL=1 wait_until 200 is_ready "sockets.$PEER" || give_up "the sockets are missing"
  wait_until 200 fill_connections || give_up "the directors have $(counted d1 5) and $(counted d2 5) open connections"
  echo "filled after $SECONDS s"
}

# play EVENT: runs PEER_EVENT beside 200 idle connections and a stream of requests. A connection is
# broken if its client gets no echo, or if the holder no longer has its bulk entry as open.
play() {
  local open lost=0
  echo "== $PEER: $1, after $SECONDS s"
  "${PEER}_settles"
  start "idle.$PEER.$1" on c "${TOOL[@]}" clients "$VIP" 200
  POLL=0.5 wait_until 60 is_ready "idle.$PEER.$1" || give_up "the clients cannot connect"
  # The kernel syncs a connection within four seconds.
  sleep 4
  start probe on c probe http "http://$VIP/" --every $((SLOW_GUEST ? 100 : 20)) --for 600
  sleep 1
  FROM=$(holder) && TO=$(other "$FROM")
  [ "$PEER" != agent ] || mark
  "${PEER}_$1"
  sleep 1
  end probe && collect probe
  record "$1.outage_ms" "$(value outage_ms "$LINE")"
  end "idle.$PEER.$1" && collect "idle.$PEER.$1" >/dev/null
  open=$(counted "$(holder)" 5)
  if [ "$open" -lt "$STILL_OPEN" ]; then lost=$((STILL_OPEN - open)) STILL_OPEN=$open; fi
  record "$1.broken" $(($(value broken "$LINE") + lost))
}
moves() { POLL=0.5 wait_until 30 holds "$TO" || give_up "the VIP does not move to $TO"; }
# crashes COUNT: records the median time until the crashed server gets no new clients.
crashes() {
  local n
  for ((n = 0; n < $1; n++)); do
    crash-web r1
    LINE=$(wait-pool r1 "$FROM" --out --within 30) || give_up "r1 stays in rotation"
    keep "$PEER.removal" "$(value waited_ms "$LINE")"
    start-web r1
    POLL=1 wait_until 120 both sends_to r1 || give_up "r1 does not return"
    sleep 1
  done
  record removal_ms "$(median_of "$PEER.removal")"
}
# The hosts share a CPU. A descriptor keeps the dead host's namespace, because the kernel would
# otherwise free its tables during the failover.
loses_power() {
  exec {DEAD_HOST}<"/run/netns/$FROM"
  beat "$FROM"
  power-off "$FROM"
  sleep 1
  moves
}

keepalived_on() {
  echo 0 >"$SCRATCH/fault.$1"
  {
    printf '%s\n' 'global_defs {' '  lvs_sync_daemon eth0 id 1' '}' 'track_file fault {' "  file $SCRATCH/fault.$1" '}'
    printf '%s\n' 'vrrp_instance web {' '  interface eth0' '  virtual_router_id 51' '  nopreempt' \
      '  track_file {' '    fault weight 0' '  }' "  virtual_ipaddress { $VIP/32 }" '}'
    virtual_server "$VIP" 10.0.0.2{1,2,3}
    virtual_server "$VIP" 10.0.0.2{1,2,3} | sed 's/ 80 {/ 7 {/'
  } | keepalived_run "$1"
}
keepalived_settles() { POLL=1 wait_until 120 eval 'serves && both runs_backup_daemon' || give_up "keepalived does not serve"; }
keepalived_crash() { crashes 1; }
keepalived_drain() {
  local weight port
  for weight in 0 1; do
    for port in 80 7; do on "$FROM" ipvsadm -e -t "$VIP:$port" -r "$(address r2)" -g -w $weight; done
    sleep 2
  done
}
keepalived_switchover() { echo 1 >"$SCRATCH/fault.$FROM" && moves && echo 0 >"$SCRATCH/fault.$FROM"; }
keepalived_restart() {
  local pid && pid=$(keepalived_pid "$FROM")
  kill "$pid" && wait_until 30 not kill -0 "$pid" 2>/dev/null
  keepalived_on "$FROM"
  moves
}
keepalived_power_loss() { BEAT=vrrp loses_power; }
keepalived_plays() {
  local event
  direct_routing "$VIP"
  both keepalived_on
  keepalived_settles
  fill_site
  for event in $EVENTS; do play "$event"; done
  exec {DEAD_HOST}<&-
  power-on "$FROM"
  keepalived_teardown
  # The kernel frees the tables in the background.
  sleep $((PERCENT / 5))
}

# time_status HOST…: keeps the longest time that `status` has taken.
STATUS_MS=0
time_status() {
  local host begun now
  for host in "$@"; do
    now_ms begun
    ask "$host" status >/dev/null
    now_ms now
    [ $((now - begun)) -le $STATUS_MS ] || STATUS_MS=$((now - begun))
  done
}
has_copied() { time_status "$@" && logged 'copied connections after a move|could not copy connections' "$TO"; }
# copy_ends HOST…: times `status` on these hosts while the tables are being listed.
copy_ends() { POLL=1 expect "the copy ends" wait_until 30 has_copied "$@"; }
# memory_kb guard|worker HOST…: the most memory on any of the hosts, without the executable.
memory_kb() {
  local pid
  for pid in $(pids "${@:2}" | awk -v process="$1" '$2 == process { print $3 }'); do
    awk '$1 == "RssAnon:" { print $2 }' "/proc/$pid/status"
  done | sort -n | tail -n 1
}
pids_of() { agent-pids "$1" | awk '{ print $2 }'; }
agent_rests() {
  local director server
  agent_settles
  sleep $((REST_S / 3))
  read -r director server < <("${TOOL[@]}" cpu "$REST_S" "$(pids_of d1 && pids_of d2)" "$(pids_of r1)")
  record director_cpu_us_per_s $((director / 2))
  record server_cpu_us_per_s "$server"
  record worker_kb "$(memory_kb worker d1 d2)"
  record restarted_worker_kb "$(memory_kb worker "$FROM")"
  record guard_kb "$(memory_kb guard d1 d2 r1)"
}
agent_settles() { POLL=2 wait_until 200 eval 'time_status d1 d2 r1 && serves && all_fit' || give_up "the agents do not settle: $(problems r1)"; }
agent_crash() { crashes "$CRASHES"; }
agent_drain() {
  show_output on "$FROM" lvs-agent drain r2 --wait --timeout 2s
  expect_eq "exit status of a drain with open connections" $? 11
  expect "r2 gets no new clients" not sends_to "$FROM" r2
  expect "r2 is enabled" on "$FROM" lvs-agent enable r2
}
agent_switchover() {
  expect "the switchover succeeds" show_output on "$TO" lvs-agent switchover web --to "$TO"
  expect "$TO has the VIP" grep -qx "$TO" <(holder)
  CLAIM=$(sed -nE 's/.* ([0-9]+) of ([0-9]+) open connections synced.*/\1 \2/p' "$SCRATCH/last-output")
  copy_ends d1 d2
}
agent_restart() {
  expect "the agent stops" stop-agent "$FROM"
  start-agent "$FROM"
  POLL=1 wait_until 60 answers "$FROM" || give_up "the agent does not start"
  moves
  copy_ends d1 d2
}
agent_power_loss() { loses_power && copy_ends "$TO"; }
agent_plays() {
  local event empty_guard_kb synced open members=d1,d2,r1,r2,r3
  {
    cat "$LVS_LAB_CLUSTER"
    sed -n '/^\[\[service\]\]/,$p' "$LVS_LAB_CLUSTER" | sed 's/^name = "http"/name = "bulk"/; s/^port = 80/port = 7/'
  } >"$SCRATCH/cluster.toml"
  if ((SLOW_GUEST)); then
    members=d1,d2,r1
    direct_routing "$VIP" 'r2 r3'
    sed -i '/^name = "r[23]"/a agentless = true' "$SCRATCH/cluster.toml"
    setting d1 'timing = "wan"'
  fi
  LVS_LAB_PATIENCE=6 form-cluster --hosts $members "$SCRATCH/cluster.toml" || give_up "no cluster"
  agent_settles
  empty_guard_kb=$(memory_kb guard d1 d2 r1)
  fill_site
  for event in $EVENTS; do
    # By now one worker has copied a table, and the other agent has started on the full site.
    [ "$event" != power_loss ] || agent_rests
    play "$event"
    expect_le "broken_by_$event" "${RESULT[agent.$event.broken]}" "${RESULT[keepalived.$event.broken]:-0}"
  done
  if read -r synced open <<<"$CLAIM" && [ -n "$open" ]; then
    expect_le broken_although_synced "${RESULT[agent.switchover.broken]}" $((open - synced))
  fi
  record status_ms $STATUS_MS
  expect_le status_ms $STATUS_MS 2000
  # The allocator grows the heap in steps of 128 kB.
  expect_le guard_growth_kb $((${RESULT[agent.guard_kb]} - empty_guard_kb)) 256
}

for PEER in $PEERS; do "${PEER}_plays"; done

echo "Linux $(uname -r): $ENTRIES entries, $ROUTES routes, $LINKS links, $SOCKETS sockets"
printf '%-24s %10s %10s\n' '' lvs-agent keepalived
for name in {crash,drain,switchover,restart,power_loss}.broken {switchover,restart,power_loss}.outage_ms removal_ms \
  status_ms {director,server}_cpu_us_per_s {worker,guard}_kb; do
  printf '%-24s %10s %10s\n' "$name" "${RESULT[agent.$name]:--}" "${RESULT[keepalived.$name]:--}"
done
