#!/bin/bash
# A cluster goes through over 1,000 routine events under traffic, and through three years of
# certificates. After the first third, memory, descriptors, threads, the data directory and the
# agent's kernel objects stop growing.
# lab: --cluster none --real-servers 4 --as-packaged --alone --figures --timeout 3600 -- it plays 60 rounds of events
. "$(dirname "$0")/../../lib.sh"

ROUNDS=${1:-60} DAYS_PER_ROUND=21 DAY=86400
WATCHED=(d1 d2 r1)
MEASURES=(guard_kb worker_kb descriptors threads data_kb files kernel_objects)
# The allocator and the database reuse free space imperfectly, and a sample may catch a health check's
# socket or a pooled thread. A leak of one descriptor or thread per round is far above this.
declare -A NOISE=([guard_kb]=128 [worker_kb]=256 [descriptors]=4 [threads]=2 [data_kb]=256 [files]=0 [kernel_objects]=0)
declare -A PEAK=()
EVENTS=0 FAILED_REQUESTS=0 REQUESTS=0

# cluster_file [ROUND]: with a round, it has a group and a NAT service that no other round has.
cluster_file() {
  cat <<END
[ipvs.sync]
interface = "eth0"
[check.web]
type = "http"
port = 80
[[vip]]
name = "web"
addresses = ["$VIP"]
interface = "eth0"
[[pool]]
name = "web"
server = [{ name = "r1", address = "10.0.0.21" }, { name = "r2", address = "10.0.0.22" }, { name = "r3", address = "10.0.0.23" }]
[[pool]]
name = "elastic"
select = { role = "elastic" }
[defaults]
vip = "web"
check = "web"
[[service]]
name = "http"
port = 80
pool = "web"
END
  [ $# = 0 ] || cat <<END
[[vip]]
name = "extra-$1"
addresses = ["10.0.0.$((101 + $1 % 150))"]
interface = "eth0"
[[service]]
name = "nat-$1"
vip = "extra-$1"
port = 80
forward = "nat"
source_nat = $(if (($1 % 2)); then echo true; else echo false; fi)
pool = "web"
[[service]]
name = "elastic-$1"
vip = "extra-$1"
port = 7
pool = "elastic"
END
}

event() {
  EVENTS=$((EVENTS + 1))
  "$@" >"$SCRATCH/output" 2>&1 </dev/null || give_up "round $round: $*: $(cat "$SCRATCH/output")"
}
await() { POLL=0.5 wait_until 30 "$@" || give_up "round $round: timed out in $*"; }
agent() { on d1 lvs-agent "$@"; }
apply() { cluster_file "$@" >"$SCRATCH/cluster.toml" && agent apply "$SCRATCH/cluster.toml"; }
is_out() { ! sends_to "$@"; }
is_renewed() { [ "$(status d1 '[.nodes[].certificate_expires_unix_s] | min')" -ge $((EPOCHSECONDS + 29 * DAY)) ]; }

play_failure() {
  local server=r$((1 + round % 3))
  event crash-web $server && await both is_out $server
  event start-web $server && await both sends_to $server
}

# With these edits, the Raft log is compacted at least once in each third.
play_edits() {
  local server weight
  for server in r1 r2; do event agent drain $server && event agent enable $server; done
  for weight in {2..14} 1; do event agent server set --pool web/r3 weight=$weight; done
}

# An autoscaled server has a new name each time.
play_join_and_leave() {
  renamed r4 "elastic-$round" && start-agent r4 && await answers r4
  event on r4 lvs-agent join 10.0.0.11 --token "$(token d1 --label role=elastic)"
  await sees_reachable d2 "elastic-$round"
  event on r4 lvs-agent leave
  stop-agent r4
}

# A reload also runs the renewal check, which is otherwise due once a minute.
play_reloads() {
  local host
  clock-ahead $((DAYS_PER_ROUND * DAY)) || give_up "the clock cannot be set: this scenario needs a guest kernel"
  for host in d1 d2 r1 r2 r3; do
    on $host sed -i "s/^name = \"track-.*/name = \"track-$round\"/" /etc/lvs-agent/agent.toml
    event on $host lvs-agent reload
  done
  await is_renewed
}

play_queries() {
  local host
  for host in "${WATCHED[@]}"; do event on "$host" curl -sf http://127.0.0.1:7480/metrics; done
  event agent events
}

# The event log would take some 150 rounds to reach its bound. It starts as on an old node instead, and
# reaches it late in the first third, when the Raft log and the history are full too.
fill_event_log() {
  stop-agent "$1"
  on "$1" bash -ec 'cd /var/lib/lvs-agent && log=$(<events.jsonl)
    for part in events.old.jsonl:510K events.jsonl:400K; do
      file=${part%:*}
      jq -sc --arg file $file ".[0], (.[1] | .id = \$file + (range(9999) | tostring))" <<<"$log" | head -c ${part#*:} | sed "\$d" >$file
    done'
  start-agent "$1" && wait_until 30 answers "$1" && wait_until 30 serves
}

kernel_objects() {
  on "$1" sh -c 'ip -o link; ip -o address; ip rule; ip route show table all; ipvsadm -Sn; nft -t list ruleset' | wc -l
}

# usage HOST: prints the values of MEASURES.
usage() {
  local guard worker descriptors threads
  read -r guard worker < <(agent-pids "$1" | awk '{ pid[$1] = $2 } END { print pid["guard"], pid["worker"] }')
  descriptors=(/proc/{"$guard","$worker"}/fd/*) threads=(/proc/{"$guard","$worker"}/task/*)
  awk '/^RssAnon/ { printf "%s ", $2 }' /proc/{"$guard","$worker"}/status
  printf '%s ' ${#descriptors[@]} ${#threads[@]}
  on "$1" find /var/lib/lvs-agent -type f -printf '%k\n' | awk '{ size += $1 } END { printf "%s %s ", size, NR }'
  kernel_objects "$1"
}

# Logs grow and are cut again, so each third is represented by its peak.
record_peaks() {
  local host index key values third=$(((round - 1) * 3 / ROUNDS + 1))
  for host in "${WATCHED[@]}"; do
    read -ra values < <(usage "$host")
    echo "round $round $host ${values[*]}"
    for index in "${!MEASURES[@]}"; do
      key=${host}_${MEASURES[index]}_$third
      if [ "${values[index]}" -gt "${PEAK[$key]:-0}" ]; then PEAK[$key]=${values[index]}; fi
    done
  done
}

for host in "${WATCHED[@]}"; do setting "$host" '[http]' 'listen = "127.0.0.1:7480"'; done
both setting '[[track]]' 'name = "track-0"' 'type = "command"' 'command = "true"' 'user = "nobody"' 'interval = "5s"'
cluster_file >"$SCRATCH/cluster.toml"
form-cluster "$SCRATCH/cluster.toml" && on r4 lvs-agent leave && stop-agent r4 || give_up "no cluster"
for host in "${WATCHED[@]}"; do fill_event_log "$host" || give_up "$host does not return"; done
processes=$(pids "${WATCHED[@]}") began=$EPOCHSECONDS

echo "round N HOST ${MEASURES[*]}"
for ((round = 1; round <= ROUNDS; round++)); do
  start crash on c probe http "http://$VIP/" --every 50 --for 600
  play_failure
  end crash && collect crash >/dev/null
  start planned on c probe http "http://$VIP/" --every 50 --for 600
  event apply $round
  play_edits
  play_join_and_leave
  event apply
  event agent switchover web --wait
  play_reloads
  play_queries
  sleep 3
  end planned && collect planned >/dev/null || give_up "round $round: the traffic has stopped"
  REQUESTS=$((REQUESTS + $(value ok "$LINE"))) FAILED_REQUESTS=$((FAILED_REQUESTS + $(value failed "$LINE")))
  record_peaks
done

expect_ge events $EVENTS 1000
expect_ge days $(((EPOCHSECONDS - began) / DAY)) $((3 * 365))
figure requests_in_planned_events $REQUESTS
expect_le failed_in_planned_events $FAILED_REQUESTS 0
expect_eq "guards and workers" "$(pids "${WATCHED[@]}")" "$processes"
for host in "${WATCHED[@]}"; do
  for measure in "${MEASURES[@]}"; do
    name=${host}_$measure first=${PEAK[${host}_${measure}_1]}
    figure "${name}_1" "$first"
    for third in 2 3; do expect_le "${name}_$third" "${PEAK[${name}_$third]}" $((first + NOISE[$measure])); done
  done
done
