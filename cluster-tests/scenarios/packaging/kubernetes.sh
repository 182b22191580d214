#!/bin/bash
# The recipe of docs/kubernetes.md, with three real API servers and etcd members. Planned work fails no
# request of a client or a node, a crash or a power loss none after a second, and `health` says why.
# lab: --cluster none --alone --rarely --real-servers 1 --kubernetes --memory 3072 --timeout 1800 --packages haproxy:haproxy,openssl:openssl,/usr/bin/python3:python3 -- the API servers start a dozen times
#
# No kubelet runs: a client on each node stands in for it, and the script starts the API servers. The
# long form also plays keepalived with HAProxy, for docs/benchmarks.md. To play only a part:
#   SETUPS=keepalived ROWS='crash:active reboot:standby' scripts/lab scenario kubernetes
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/enrol.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"
. "$(dirname "$0")/../../lib/manual.sh"

SETUPS=${SETUPS:-$(short_or_long agent 'agent keepalived')}
ROWS=${ROWS:-$(echo {power_loss,crash,restart,reboot}:{active,standby})}
NODES=(d1 d2 r1)
CLIENT=$(dirname "$0")/../../lib/api-client.py
recipe() { example kubernetes "$@" | sed "s/cp1/d1/; s/cp2/d2/; s/cp3/r1/; s/10.0.0.13/$(address r1)/"; }
SHUTDOWN_DELAY=$(recipe '2. Create' yaml | sed -n 's/.*shutdown-delay-duration, value: \([0-9]*s\).*/\1/p')

# The control plane.
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=apiserver -keyout "$SCRATCH/key" -out "$SCRATCH/certificate" 2>/dev/null
export GOGC=300
declare -A API=() ETCD=()
peer() { echo "$1=http://$(address "$1"):2380"; }
start_etcd() {
  on "$1" "$LVS_LAB_KUBERNETES/etcd" --name "$1" --data-dir "$SCRATCH/etcd.$1" --initial-cluster "$(peer d1),$(peer d2),$(peer r1)" \
    --{listen,initial-advertise}-peer-urls="http://$(address "$1"):2380" >>"$LVS_LAB_LOG/etcd.$1.log" 2>&1 &
  ETCD[$1]=$! && disown
}
# With the new allocator of service addresses, the start has a busy loop, which stops virtual time.
start_api() {
  on "$1" "$LVS_LAB_KUBERNETES/kube-apiserver" --advertise-address "$(address "$1")" --etcd-servers http://127.0.0.1:2379 \
    --tls-cert-file "$SCRATCH/certificate" --{tls-private-key,service-account-signing-key}-file="$SCRATCH/key" \
    --service-account-key-file "$SCRATCH/certificate" \
    --service-account-issuer https://kubernetes.default.svc --service-cluster-ip-range 10.96.0.0/16 --authorization-mode Node,RBAC \
    --emulated-version 1.32 --feature-gates MultiCIDRServiceAllocator=false \
    --shutdown-delay-duration "$SHUTDOWN_DELAY" >>"$LVS_LAB_LOG/apiserver.$1.log" 2>&1 &
  API[$1]=$! && disown
}
stop_api() { kill "${API[$1]}" && POLL=0.25 wait_until 70 not test -d "/proc/${API[$1]}"; }
etcdctl() { on "$1" "$LVS_LAB_KUBERNETES/etcdctl" "${@:2}"; }
# Only the present leader accepts the request.
lead_etcd() {
  local host id && id=$(etcdctl "$1" endpoint status | awk -F ', ' '{ print $2 }')
  for host in "${NODES[@]}"; do etcdctl "$host" move-leader "$id" >/dev/null 2>&1 && return; done
  give_up "$1 does not become etcd's leader"
}
# is_ready HOST ADDRESS:PORT
is_ready() { on "$1" curl -skf -m 1 -o /dev/null "https://$2/readyz"; }
await_api() { POLL=1 wait_until 60 is_ready c "$(address "$1"):6443" || give_up "the API server of $1 does not get ready"; }

# keepalived has its default timing. HAProxy has the recipe's check, and retries on another server.
start_keepalived() {
  local node
  {
    printf '%s\n' global 'nbthread 1' 'maxconn 200' defaults 'mode tcp' 'timeout connect 500ms' 'timeout check 500ms' 'timeout client 1h' \
      'timeout server 1h' 'option redispatch 1' 'listen api' 'bind :8443' 'option httpchk GET /readyz'
    for node in "${NODES[@]}"; do echo "server $node $(address "$node"):6443 check check-ssl verify none inter 250ms fall 2 rise 2"; done
  } >"$SCRATCH/haproxy.cfg"
  on "$1" haproxy -D -f "$SCRATCH/haproxy.cfg" 2>>"$LVS_LAB_LOG/haproxy.$1.log"
  rm -f "$SCRATCH/keepalived.$1".{pid,vrrp}
  printf '%s\n' 'vrrp_instance api {' 'state BACKUP' nopreempt 'interface eth0' 'virtual_router_id 51' 'priority 100' \
    'virtual_ipaddress {' "$VIP" '}' '}' | keepalived_run "$1"
}

# What differs between the setups.
is_agent() { [ "$SETUP" = agent ]; }
endpoint_port() { if is_agent; then echo 6443; else echo 8443; fi; }
all_in() { [ "$(status d1 '[.cluster.quorum, .nodes[].reachable, .services[].servers[].state == "in", .vips[0].less_fit == []] | all')" = true ]; }
is_settled() { held && { ! is_agent || all_in; } && is_ready c "$VIP:$(endpoint_port)"; }
# The package withdraws a node before its other services stop.
shut_down() {
  if is_agent; then on "$1" lvs-agent withdraw --yes >/dev/null && stop-agent "$1"; else kill "$(keepalived_pid "$1")"; fi
}
boot() {
  power-on "$1"
  is_agent || start_keepalived "$1"
  start_etcd "$1" && start_api "$1"
  # The node's own calls work once its agent has heard the others, long before its API server is ready.
  if is_agent; then
    wait_until 5 eval "vip_on_lo $1 && on $1 curl -skf -m 0.2 -o /dev/null https://$VIP:6443/version"
    expect_le own_calls_after_boot_ms "$WAITED" 1000
  fi
  start_client "$1"
  await_api "$1"
}

# The events. Each includes the repair.
declare -A CLIENTS=()
start_client() {
  on "$1" /usr/bin/python3 -S "$CLIENT" "$VIP" "$(endpoint_port)" >>"$SCRATCH/requests.$1" &
  CLIENTS[$1]=$!
}
stop_client() { kill "${CLIENTS[$1]}" && wait "${CLIENTS[$1]}"; }
restart() { stop_api "$1" && start_api "$1" && await_api "$1"; }
crash() { kill -KILL "${API[$1]}" && sleep 3 && start_api "$1" && await_api "$1"; }
# A node's own open calls end when it gives up the address, so its client stops first.
reboot() { stop_client "$1" && shut_down "$1" && stop_api "$1" && power-off "$1" && sleep 3 && boot "$1"; }
# No machine boots within 7 s. One that is back by then counts as paused, and may be kept as a slow server.
power_loss() { disown "${CLIENTS[$1]}" && power-off "$1" && sleep 10 && boot "$1"; }

# choose active|standby: prints a node that holds the address, or one that does not. Among agents it
# is the leader, whose loss is the worst.
choose() {
  local node
  if ! is_agent; then
    if [ "$1" = active ]; then holder; else another_than "$(holder)"; fi
    return
  fi
  node=$(status d1 .cluster.leader)
  case $1:$(holder) in
  "active:$node") ;;
  active:*) move_to "$node" ;;
  "standby:$node") move_to "$(another_than "$node")" ;;
  esac
  echo "$node"
}
another_than() { printf '%s\n' "${NODES[@]}" | grep -m 1 -vx "$1"; }
move_to() { on d1 lvs-agent switchover kubernetes --to "$1" --wait >&2 && POLL=0.25 wait_until 10 holds "$1"; }

# play EVENT:NODE
play() {
  local event=${1%:*} node host begun failed last
  POLL=2 wait_until 90 is_settled || give_up "$SETUP does not settle before $1"
  node=$(choose "${1#*:}")
  if [ "${1#*:}" = active ]; then holds "$node"; else not holds "$node"; fi || give_up "$node is not ${1#*:}: $(holder | xargs)"
  [ "$event" != power_loss ] || lead_etcd "$node"
  rm -f "$SCRATCH"/requests.*
  for host in c "${NODES[@]}"; do start_client "$host"; done
  sleep 1
  now_ms begun
  "$event" "$node" || give_up "$SETUP: $1 fails"
  POLL=1 wait_until 90 is_settled || give_up "$SETUP does not settle after $1"
  sleep 1
  for host in c "${NODES[@]}"; do
    stop_client "$host" && [ "$(grep -c ' ok$' "$SCRATCH/requests.$host")" -ge 20 ] || give_up "$SETUP, $1: the client on $host did not run"
  done
  awk -v begun="$begun" '$2 != "ok" { print "  " substr(FILENAME, match(FILENAME, /[^.]*$/)), $1 - begun " ms", $2 }' "$SCRATCH"/requests.* >"$SCRATCH/failed"
  sort -k 2n "$SCRATCH/failed" | tail -n 8
  failed=$(wc -l <"$SCRATCH/failed")
  last=$(awk '$2 > last { last = $2 } END { print last + 0 }' "$SCRATCH/failed")
  echo "$SETUP, $1: $failed failed, the last after $last ms"
  case $SETUP:$event in
  agent:restart | agent:reboot) expect_eq "$1: failed requests" "$failed" 0 ;;
  agent:*) expect_le "${1/:/_}_last_failure_ms" "$last" 1000 ;;
  *) expect "$SETUP, $1: it serves again" is_settled ;;
  esac
}

health_says() { ask d1 health | tee -a "$LVS_LAB_LOG/health.log" | grep -E -- "$1"; }
open_connections() { on "$(holder)" ipvsadm -Ln | awk -v server="$(address "$1"):6443" '$2 == server { print $5 }'; }
first_node() {
  local host
  for host in "${NODES[@]}"; do
    recipe '1. Start' toml 1 | put_file "$host" agent.toml
    recipe '1. Start' toml 2 | put_file "$host" cluster.toml
    put_file "$host" enrol.secret <<<"$SECRET"
    start-agent "$host"
  done
  POLL=1 expect "the address exists before any API server" wait_until 30 held
  POLL=1 expect "health is critical" wait_until 30 health_says CRITICAL
  # The first API server is not on the node that happens to hold the address.
  FIRST=$(another_than "$(holder)")
  start_api "$FIRST" && await_api "$FIRST"
  for host in c "${NODES[@]}"; do expect "$host reaches the first API server" wait_until 2 is_ready "$host" "$VIP:6443"; done
  for host in "${NODES[@]}"; do [ "$host" = "$FIRST" ] || { start_api "$host" && await_api "$host"; }; done
  POLL=1 expect "health is OK with three" wait_until 30 health_says OK
}
balancing() {
  local host
  start open on c bash -c 'for _ in {1..30}; do exec {socket}<>"/dev/tcp/$VIP/6443"; done; sleep 2'
  sleep 1
  for host in "${NODES[@]}"; do expect_ge "connections_to_$host" "$(open_connections "$host")" 9; done
  wait "${PIDS[open]}"
}
reasons() {
  POLL=2 wait_until 90 is_settled || give_up "the agents do not settle"
  kill -STOP "${ETCD[r1]}"
  POLL=1 expect "health names a hung etcd" wait_until 20 health_says 'r1.*etcd failed'
  expect "that node still reaches the API" is_ready r1 "$VIP:6443"
  kill -CONT "${ETCD[r1]}"
  POLL=2 wait_until 90 is_settled || give_up "r1 does not return"
  kill "${API[d2]}"
  POLL=0.5 expect "health names a shutdown" wait_until 2 health_says 'd2.*shutdown failed'
  POLL=0.5 expect "and then the closed port" wait_until 10 health_says 'd2.*(refused|no process listens)'
  POLL=0.25 wait_until 70 not test -d "/proc/${API[d2]}" && start_api d2 && await_api d2
}

for host in "${NODES[@]}"; do start_etcd "$host"; done
for SETUP in $SETUPS; do
  if is_agent; then
    first_node && balancing
  else
    for host in "${NODES[@]}"; do
      ! answers "$host" || { on "$host" lvs-agent leave --force --yes >/dev/null 2>&1; stop-agent "$host"; }
      [ -v "API[$host]" ] || { start_api "$host" && await_api "$host"; }
    done
    for host in "${NODES[@]}"; do start_keepalived "$host"; done
  fi
  for row in $ROWS; do play "$row"; done
  if is_agent; then reasons; fi
done
