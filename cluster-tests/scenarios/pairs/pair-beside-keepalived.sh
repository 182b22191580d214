#!/bin/bash
# A pair of HAProxy machines goes through the same events with keepalived and with lvs-agent, each
# configured as its usual guide says. No row of the table may be worse for lvs-agent.
# lab: --cluster none --real-servers 1 --packages haproxy:haproxy --timeout 1500 -- 29 events of ten seconds or more
#
# A client sends 20 requests a second with a timeout of one second, and keeps ten connections open.
# A page is `health` becoming CRITICAL on either node; keepalived has nothing that pages.
. "$(dirname "$0")/../lib.sh"
. "$(dirname "$0")/../lib/keepalived.sh"
. "$(dirname "$0")/../lib/pair.sh"

{
  printf '%s\n' global 'maxconn 100' 'nbthread 1' defaults 'timeout connect 3s' 'timeout client 1h' 'timeout server 1h' \
    'listen app' 'mode http' 'maxconn 60' 'bind :80' "server app $(address r1):80 check" \
    'listen echo' 'mode tcp' 'maxconn 30' 'bind :7' "server app $(address r1):7"
  block '# haproxy.cfg'
} >"$SCRATCH/haproxy.cfg"
start_proxy() { on "$1" haproxy -D -f "$SCRATCH/haproxy.cfg" -p "$SCRATCH/haproxy.$1"; }
signal_proxy() { kill "-$2" "$(cat "$SCRATCH/haproxy.$1")"; }

# The hosts share one process table, so the usual `killall -0 haproxy` names its process by PID.
start_keepalived() {
  printf '#!/bin/sh\nkill -0 "$(cat %s)"\n' "$SCRATCH/haproxy.$1" >"/run/proxy-$1" && chmod 755 "/run/proxy-$1"
  printf '%s\n' 'global_defs {' 'script_user root' '}' 'vrrp_script proxy {' "script /run/proxy-$1" 'interval 2' 'weight 2' '}' \
    'vrrp_instance web {' 'interface eth0' 'virtual_router_id 51' "priority $((102 - ${1#d}))" \
    'virtual_ipaddress {' "$VIP" '}' 'track_script {' proxy '}' '}' | keepalived_run "$1"
}
stop_keepalived() {
  local pid && pid=$(keepalived_pid "$1")
  kill "$pid" && wait_until 5 not kill -0 "$pid" 2>/dev/null
}

# What differs between the two programs.
is_agent() { [ "$PROGRAM" != keepalived ]; }
boot() { power-on "$1" && start_proxy "$1" && { is_agent || { rm -f "$SCRATCH/keepalived.$1".{pid,vrrp} && start_keepalived "$1"; }; }; }
stop() { if is_agent; then stop-agent "$1"; else stop_keepalived "$1"; fi; }
restart() { if is_agent; then restart_agent "$1"; else stop_keepalived "$1" && start_keepalived "$1"; fi; }
settle() { if is_agent; then pair_is_whole; else sleep 6 && wait_until 20 holds d1 || give_up "keepalived does not settle"; fi; }

# The events. Each includes the repair, and the time in which a VIP may move back.
power_loss() { power-off "$1" && sleep 6 && boot "$1" && sleep 6; }
dead_proxy() { signal_proxy "$1" KILL && sleep 8 && start_proxy "$1" && sleep 6; }
hung_proxy() { signal_proxy "$1" STOP && sleep 8 && signal_proxy "$1" KILL && sleep 0.1 && start_proxy "$1" && sleep 6; }
full_proxy() { on c probe tcp "$VIP:7" --connections 150 --every 1000 --for 6 >/dev/null && sleep 4; }
both_proxies_restart() { both signal_proxy KILL && sleep 2.5 && both start_proxy && sleep 8; }
reboot() { stop "$1" && signal_proxy "$1" TERM && power-off "$1" && sleep 7 && boot "$1" && sleep 6; }
upgrade() { restart "$1" && sleep 6; }
pause() {
  local pids && mapfile -t pids < <(ip netns pids "$1")
  cut "$1" && kill -STOP "${pids[@]}"
  sleep 1.5
  heal && kill -CONT "${pids[@]}"
  sleep 6
}
packet_loss() { loss "$1" 20 && sleep 30 && heal && sleep 4; }
cut_between() { cut d1 d2 && sleep 8 && heal && sleep 4; }

declare -A RESULT=()
ROWS=()
# row EVENT [active|standby] [TIMEOUT_MS]
row() {
  local name="${1//_/ }${2:+, $2}" node failed PAGES=0
  # keepalived can leave the client with the wrong MAC address, which must not spoil the next row.
  settle && on c ip neigh flush all && node=$(holder)
  [ "${2:-}" != standby ] || node=$(other "$node")
  start probe on c probe http "http://$VIP/" --every 50 --for 120 --timeout "${3:-1000}"
  start open on c probe tcp "$VIP:7" --connections 10 --every 200 --for 120 --timeout 10000
  is_agent && watch_pages
  sleep 1.02
  "$1" "$node" || give_up "$PROGRAM: $name fails"
  is_agent && pages
  end probe open || give_up "$PROGRAM: $name outlasts the client"
  collect probe && failed=$(value failed "$LINE")
  collect open
  RESULT[$PROGRAM $name]="$failed / $((10 - $(value alive "$LINE"))) / $PAGES"
  echo "$PROGRAM, $name: ${RESULT[$PROGRAM $name]}"
  [ "$PROGRAM" != keepalived ] || ROWS+=("$name")
}
# A pause delays every request, whatever holds the VIP, so the client waits longer in that row.
paused_row() { row pause active 5000; }
all_rows() {
  local event
  for event in power_loss reboot upgrade; do row $event active && row $event standby; done
  row dead_proxy active && row hung_proxy active && row full_proxy && row both_proxies_restart
  # Loss on the standby's link harms clients only through a needless failover.
  row packet_loss standby && row cut_between && paused_row
}

both start_proxy
PROGRAM=keepalived
both start_keepalived && all_rows && both stop_keepalived

PROGRAM=lvs-agent
for host in d1 d2; do setting $host "$(guide_track)"; done
form_pair < <(guide_file)
all_rows
PROGRAM=patient
patient_file | show_output on d1 lvs-agent apply - || give_up "the patient setting is refused"
sleep 4 && paused_row

line() { printf '| %-30s | %-13s | %-13s |\n' "$@"; }
echo "failed requests / broken connections / pages"
line event lvs-agent keepalived
for name in "${ROWS[@]}"; do line "$name" "${RESULT[lvs-agent $name]}" "${RESULT[keepalived $name]}"; done
line "pause, with patient setting" "${RESULT[patient pause, active]}" "${RESULT[keepalived pause, active]}"

no_worse() {
  local own peer n && IFS=' /' read -ra own <<<"$1" && IFS=' /' read -ra peer <<<"$2"
  for n in 0 1 2; do [ "${own[n]}" -le "${peer[n]}" ] || return; done
}
for name in "${ROWS[@]}"; do
  judged=${RESULT[patient $name]:-${RESULT[lvs-agent $name]}}
  expect "$name: $judged is no worse than ${RESULT[keepalived $name]}" no_worse "$judged" "${RESULT[keepalived $name]}"
done
expect_eq "harm of a pause with the patient setting" "${RESULT[patient pause, active]}" "0 / 0 / 0"
