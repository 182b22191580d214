# The balancers of ordinary-day. A lane is one service, named TOOL-METHOD-SCHEDULER. A tool is a
# program, with a suffix for its variant: agent_agentless, keepalived_tuned or haproxy_tuned. Each
# event gets new services, so that it inherits no connection counts and no history of failures.
# shellcheck shell=bash

lanes_of() { printf '%s\n' "${LANES[@]}" | grep "^$1[-_]"; } # PROGRAM
method_of() { local rest=${1#*-} && echo "${rest%-*}"; }
# place_of LANE: its key in VIP_OF and FIRST_PORT.
place_of() { local place=${1%-*} && echo "${place/_tuned/}"; }
is_agentless() { [ "$SERVERS" = agentless ]; }
is_tuned() { [ "$PEER_SETTINGS" = tuned ]; }

# Sets ADDRESS and a new PORT for each lane.
declare -A ADDRESS=() PORT=()
PORTS_USED=0
assign_ports() {
  local lane place
  PORT=()
  for lane in "${LANES[@]}"; do
    place=$(place_of "$lane")
    ADDRESS[$lane]=${VIP_OF[$place]}
    PORT[$lane]=$((${FIRST_PORT[$place]} + PORTS_USED))
    [ "${lane##*-}" = rr ] || PORT[$lane]=$((${PORT[$lane]} + 1))
  done
  PORTS_USED=$((PORTS_USED + 2))
}

# Every key that has a default is left out.
agent_config() {
  local lane method server
  for method in $METHODS; do
    printf '[[vip]]\nname = "%s"\ninterface = "eth0"\naddresses = ["%s"]\n' "$method" "${VIP_OF[$AGENT-$method]}"
  done
  for lane in $(lanes_of agent); do
    method=$(method_of "$lane")
    cat <<TOML
[[service]]
name = "$EVENT-${lane#*-}-${PORT[$lane]}"
vip = "$method"
port = ${PORT[$lane]}
forward = "$method"
scheduler = "${lane##*-}"
check = { type = "http", path = "/health" }
${PERSISTENT:+persistence = { timeout = \"5m\" \}}
TOML
    for server in r1 r2 r3; do
      printf '[[service.server]]\nname = "%s"\naddress = "%s"\n' $server "$(address $server)"
      if is_agentless; then echo 'agentless = true'; fi
    done
  done
}

# The usual timing is that of keepalived's sample files. Tuned, a failed server keeps its
# connections, and r1 serves if all checks fail. `warmup 0` only fixes the time of the first check.
keepalived_config() {
  local lane method server interval=6 timeout=3 retries=3 retry_delay=3
  if is_tuned; then interval=1 timeout=2 retries=1 retry_delay=0.1; fi
  for lane in $(lanes_of keepalived); do
    method=$(method_of "$lane")
    cat <<CONF
virtual_server ${ADDRESS[$lane]} ${PORT[$lane]} {
  delay_loop $interval
  warmup 0
  lb_algo ${lane##*-}
  lb_kind ${method^^}
  protocol TCP
  ${PERSISTENT:+persistence_timeout 300}
CONF
    if is_tuned; then printf '  %s\n' inhibit_on_failure "sorry_server $(address r1) ${PORT[$lane]}" sorry_server_inhibit; fi
    for server in r1 r2 r3; do
      cat <<CONF
  real_server $(address $server) ${PORT[$lane]} {
    weight 1
    HTTP_GET {
      url {
        path /health
        status_code 200
      }
      connect_timeout $timeout
      retry $retries
      delay_before_retry $retry_delay
    }
  }
CONF
    done
    echo '}'
  done
}

# The usual timeouts are those of Debian's haproxy.cfg, and checks have their default timing. Tuned,
# it soon tries another server, and all servers serve if all checks fail.
# `max-spread-checks` only fixes the time of the first check.
haproxy_config() {
  local lane server
  local -A balance=([rr]=roundrobin [wlc]=leastconn)
  cat <<CONF
global
  maxconn 1000
  max-spread-checks 1
defaults
  mode tcp
  option redispatch
  timeout connect 5s
  timeout client 50s
  timeout server 50s
CONF
  if is_tuned; then
    printf '  %s\n' 'option redispatch 1' 'option allbackups' 'timeout connect 300ms' 'timeout check 2s' \
      'default-server inter 1s fastinter 100ms fall 2 rise 2'
  fi
  for lane in $(lanes_of haproxy); do
    cat <<CONF
listen $lane
  bind ${ADDRESS[$lane]}:${PORT[$lane]}
  balance ${balance[${lane##*-}]}
  option httpchk GET /health
CONF
    [ -z "$PERSISTENT" ] || printf '  %s\n' 'stick-table type ip size 1k expire 5m' 'stick on src'
    for server in r1 r2 r3; do
      echo "  server $server $(address $server):${PORT[$lane]} check"
      if is_tuned; then echo "  server $server-unchecked $(address $server):${PORT[$lane]} backup"; fi
    done
  done
}

# all_in_rotation NAMESPACE TOOL: its IPVS table has every server of the tool's lanes.
all_in_rotation() {
  local lane table && table=$(ip netns exec "$1" ipvsadm -Sn)
  for lane in $(lanes_of "$2"); do
    [ "$(grep -cE "^-a .*:${PORT[$lane]} -r .* -w [1-9]" <<<"$table")" = 3 ] || return
  done
}
agent_is_ready() { both all_in_rotation agent && on d1 lvs-agent health >>"$SCRATCH/agent" 2>&1; }

configure_agent() {
  agent_config >"$SCRATCH/cluster.toml"
  if answers d1; then
    on d1 lvs-agent apply --yes --prune "$SCRATCH/cluster.toml"
  elif is_agentless; then
    form-cluster --hosts d1,d2 "$SCRATCH/cluster.toml"
  else
    form-cluster "$SCRATCH/cluster.toml"
  fi >"$SCRATCH/agent" 2>&1 && POLL=0.5 wait_until 60 agent_is_ready
}

# keepalived checks at once and then every 6 s, and HAProxy every 2 s; tuned, both every second. An
# event this many milliseconds after their start is midway between two checks, their average case.
declare -A PEERS_LEAD=([usual]=3000 [tuned]=3500)
PEERS=()
start_peers() {
  # Otherwise persistent clients stay with an inhibited server.
  if is_tuned; then ip netns exec keepalived sysctl -qw net.ipv4.vs.expire_quiescent_template=1; fi
  keepalived_config >"$SCRATCH/keepalived.conf"
  haproxy_config >"$SCRATCH/haproxy.cfg"
  echo "== $EVENT" | tee -a "$LVS_LAB_LOG/keepalived.log" >>"$LVS_LAB_LOG/haproxy.log"
  ip netns exec keepalived keepalived -n -l -C -f "$SCRATCH/keepalived.conf" -p "$SCRATCH/keepalived.pid" \
    -c "$SCRATCH/keepalived.check" >>"$LVS_LAB_LOG/keepalived.log" 2>&1 &
  PEERS=($!)
  ip netns exec haproxy haproxy -db -f "$SCRATCH/haproxy.cfg" >>"$LVS_LAB_LOG/haproxy.log" 2>&1 &
  PEERS+=($!)
}
# stop_peers: fails if one of them has exited by itself.
stop_peers() {
  local pid
  for pid in "${PEERS[@]}"; do kill "$pid" || return; done
  wait "${PEERS[@]}" 2>/dev/null || true
}
