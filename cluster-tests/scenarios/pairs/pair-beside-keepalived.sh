#!/bin/bash
# A pair of HAProxy machines goes through the same events with both setups of docs/two-nodes.md, and
# with keepalived at its default interval and at 100 ms. Neither setup may be worse than default
# keepalived in any row.
# lab: --cluster none --real-servers 1 --packages haproxy:haproxy --timeout 1500 -- 56 events of about ten seconds
#
# It prints the table of docs/benchmarks.md, which has the method. To play only a part:
#   SETUPS='keepalived ports' ROWS='pause:active cut_between' scripts/lab scenario pair-beside-keepalived
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"
. "$(dirname "$0")/../../lib/pair.sh"
. "$(dirname "$0")/../../lib/phases.sh"

declare -A TITLE=([ports]='named ports' [floating]='floating address' [keepalived]=keepalived [keepalived-fast]='keepalived, 100 ms')
SETUPS=${SETUPS:-ports floating keepalived keepalived-fast}
ROWS=${ROWS:-$(echo {power_loss,reboot,upgrade,pause}:{active,standby} {dead,hung}_proxy:active full_proxy \
  both_proxies_restart packet_loss:standby cut_between)}
BEAT=vrrp

{
  printf '%s\n' global 'maxconn 145' 'nbthread 1' defaults 'timeout connect 3s' 'timeout client 1h' 'timeout server 1h' \
    'listen app' 'mode http' 'maxconn 60' 'bind :80' "server app $(address r1):80 check" \
    'listen echo' 'mode tcp' 'maxconn 80' 'bind :7' "server app $(address r1):7"
  block '# haproxy.cfg'
} >"$SCRATCH/haproxy.cfg"
start_proxy() { on "$1" haproxy -D -f "$SCRATCH/haproxy.cfg" -p "$SCRATCH/haproxy.$1"; }
signal_proxy() { kill "-$2" "$(cat "$SCRATCH/haproxy.$1")"; }

# The hosts share one process table, so the usual `killall -0 haproxy` names its process by PID.
start_keepalived() {
  local timing=()
  [ "$SETUP" = keepalived ] || timing=('version 3' 'advert_int 0.1')
  rm -f "$SCRATCH/keepalived.$1".{pid,vrrp}
  printf '#!/bin/sh\nkill -0 "$(cat %s)"\n' "$SCRATCH/haproxy.$1" >"/run/proxy-$1" && chmod 755 "/run/proxy-$1"
  printf '%s\n' 'global_defs {' 'script_user root' '}' 'vrrp_script proxy {' "script /run/proxy-$1" 'interval 2' 'weight 2' '}' \
    'vrrp_instance web {' 'interface eth0' 'virtual_router_id 51' "priority $((102 - ${1#d}))" "${timing[@]}" \
    'virtual_ipaddress {' "$VIP" '}' 'track_script {' proxy '}' '}' | keepalived_run "$1"
}
stop_keepalived() {
  local pid && pid=$(keepalived_pid "$1")
  kill "$pid" && wait_until 5 not kill -0 "$pid" 2>/dev/null
}

# What differs between the setups.
is_agent() { [[ $SETUP != keepalived* ]]; }
set_up() {
  both start_proxy
  case $SETUP in
  ports)
    both set_roles 'director", "real-server'
    form_pair < <(ports_file | sed '/^\[\[service/,$d')
    ports_file | sed 's/443/7/' | show_output on d1 lvs-agent apply --wait -
    ;;
  floating) both set_roles director && both setting "$(guide_track)" && form_pair < <(floating_file) ;;
  *) both start_keepalived && sleep 6 ;;
  esac
}
wipe() {
  local disk=/run/lvs-lab/disk/$1
  power-off "$1" && rm -rf "${disk:?}"/{var/*,agent-enabled}
  sed -i '/^\[\[track/,$d' "$disk/etc/agent.toml" && power-on "$1"
}
boot() { power-on "$1" && start_proxy "$1" && { is_agent || start_keepalived "$1"; }; }
stop() { if is_agent; then stop-agent "$1"; else stop_keepalived "$1"; fi; }
# The package withdraws a node at shutdown.
shut_down() { { ! is_agent || on "$1" lvs-agent withdraw --yes >/dev/null; } && stop "$1"; }
restart() { if is_agent; then restart_agent "$1"; else stop_keepalived "$1" && start_keepalived "$1"; fi; }
# `health` cannot tell this, because it warns of repeated moves.
is_ready() {
  [ "$(status "$1" '[.cluster.quorum, .nodes[].reachable, .services[].servers[].state == "in",
    (.vips[0] | .less_fit == [], .could_hold != [])] | all')" = true ]
}
is_settled() {
  case $SETUP in
  ports) holds d1 && both is_ready ;;
  floating) held && both is_ready ;;
  *) holds d1 ;;
  esac
}

# The events. Each includes the repair, and the time in which a VIP may move back.
power_loss() { power-off "$1" && sleep 6 && boot "$1" && sleep 6; }
dead_proxy() { signal_proxy "$1" KILL && sleep 8 && start_proxy "$1" && sleep 6; }
hung_proxy() { signal_proxy "$1" STOP && sleep 8 && signal_proxy "$1" KILL && sleep 0.1 && start_proxy "$1" && sleep 6; }
full_proxy() { on c probe tcp "$VIP:7" --connections 150 --every 1000 --for 6 >/dev/null && sleep 4; }
both_proxies_restart() { both signal_proxy KILL && sleep 2.5 && both start_proxy && sleep 8; }
reboot() { shut_down "$1" && signal_proxy "$1" TERM && power-off "$1" && sleep 7 && boot "$1" && sleep 6; }
upgrade() { restart "$1" && sleep 6; }
pause() { pause_machines 1.5 "$1" && sleep 6; }
# For two minutes IPVS sends a reused client port to its former server, which earlier events have
# made the standby. So the client takes ports below its usual range.
packet_loss() {
  local usual && usual=$(on c sysctl -n net.ipv4.ip_local_port_range)
  client_ports '10000 32000' && loss "$1" 20 && sleep 30 && heal && sleep 4 && client_ports "$usual"
}
client_ports() { on c sysctl -qw net.ipv4.ip_local_port_range="$1"; }
cut_between() { cut d1 d2 && sleep 8 && heal && sleep 6; }

# Keeps ten connections that only wait, until SIGTERM. One that has got no error by then hangs,
# unless it still echoes.
waiting_clients() {
  local socket sockets=() ended=0 hanging=0
  echoes() { echo >&"$1" && read -r -t 1 -u "$1"; }
  for _ in {1..10}; do
    exec {socket}<>"/dev/tcp/$VIP/7" && echoes "$socket" && sockets+=("$socket") || return
  done
  sleep 120 &
  trap 'kill $!' TERM
  wait
  for socket in "${sockets[@]}"; do
    if read -r -t 0 -u "$socket"; then
      ended=$((ended + 1))
    elif ! echoes "$socket" 2>/dev/null; then
      hanging=$((hanging + 1))
    fi
  done
  echo "ended=$ended hanging=$hanging"
}
# critical_since UNIX_MS: prints the critical conditions that either node has raised since then.
critical_since() { ask d1 events --json --kind condition-raised | jq -r "select(.unix_ms >= $1) | .subject"; }

declare -A RESULT=()
row_title() { local words=${1//_/ } && echo "${words/:/, }"; }
# play EVENT[:active|:standby]
play() {
  local event=${1%:*} timeout=1000 active node begun failed broken
  POLL=2 wait_until 90 is_settled || give_up "$SETUP does not settle before $1"
  # keepalived can leave the client with the wrong MAC address, which must not spoil the next row.
  on c ip neigh flush all
  active=$(holder) && node=$active
  [[ $1 != *:standby ]] || node=$(other "$active")
  # A pause delays every request, whatever holds the VIP.
  [ "$event" != pause ] || timeout=5000
  now_ms begun
  start probe on c probe http "http://$VIP/" --every 100 --for 120 --timeout $timeout
  start busy on c probe tcp "$VIP:7" --connections 10 --every 500 --for 120 --timeout 10000
  start waiting on c bash -c "$(declare -f waiting_clients); waiting_clients"
  sleep 1 && beat "$active" && sleep 0.02
  "$event" "$node" || give_up "$SETUP: $1 fails"
  end probe busy waiting || give_up "$SETUP: $1 outlasts a client"
  collect probe && failed=$(value failed "$LINE")
  collect busy && broken=$((10 - $(value alive "$LINE")))
  collect waiting
  RESULT[$SETUP $1]="$failed / $broken / $(value hanging "$LINE")"
  echo "$SETUP, $1: ${RESULT[$SETUP $1]}"
  # A service without any server is rightly critical.
  if is_agent && [ "$SETUP $1" != 'ports both_proxies_restart' ]; then
    expect_eq "$SETUP, $1: what pages" "$(critical_since "$begun" | sort -u | xargs)" ''
  fi
}

print_table() {
  local setup row header='| event |' rule='|---|' line
  for setup in $SETUPS; do header+=" ${TITLE[$setup]} |" && rule+='---|'; done
  printf '%s\n' 'failed requests / broken connections / hanging connections' "$header" "$rule"
  for row in $ROWS; do
    line="| $(row_title "$row") |"
    for setup in $SETUPS; do line+=" ${RESULT[$setup $row]} |"; done
    echo "$line"
  done
}
# no_worse ROW OWN KEEPALIVED
no_worse() {
  local own peer spread=0
  IFS=' /' read -ra own <<<"$2" && IFS=' /' read -ra peer <<<"$3"
  # An outage of the same length can cover one request more or less.
  [ "${peer[0]}" = 0 ] || spread=1
  # After a cut, keepalived fails no request or about 60, depending on which master advertises first.
  [ "$1" != cut_between ] || spread=5
  [ "${own[0]}" -le $((peer[0] + spread)) ] && [ "${own[1]}" -le "${peer[1]}" ] && [ "${own[2]}" -le "${peer[2]}" ]
}

for SETUP in $SETUPS; do
  [ -v "TITLE[$SETUP]" ] || give_up "$SETUP is not one of: ${!TITLE[*]}"
  set_up || give_up "$SETUP cannot be set up"
  POLL=1 expect "$SETUP serves" wait_until 15 serves_client
  for row in $ROWS; do play "$row"; done
  both wipe
done
print_table

for SETUP in $SETUPS; do
  is_agent || continue
  for row in $ROWS; do
    result=${RESULT[$SETUP $row]}
    bound=${RESULT[keepalived $row]:-}
    [ -z "$bound" ] || expect "$SETUP, $row: $result is no worse than $bound" no_worse "$row" "$result" "$bound"
  done
done
