# Plays the events of ordinary-day one after another, each on all balancers at once. Sourced after
# lib.sh. $EVENTS, $SCHEDULERS and $METHODS are lists of words that select a part.
# shellcheck shell=bash
DAY=$(dirname "${BASH_SOURCE[0]}")
. "$DAY/hosts.sh"
. "$DAY/balancers.sh"
. "$DAY/events.sh"
. "$DAY/check-rates.sh"
. "$DAY/results.sh"

: "${EVENTS:=${ALL_EVENTS[*]}}" "${SCHEDULERS:=rr wlc}" "${METHODS:=dr nat}"
ALL_LANES=()

choose_lanes() {
  local scheduler tool method variant=''
  AGENT=agent LANES=()
  if is_agentless; then AGENT=agent_agentless; fi
  if is_tuned; then variant=_tuned; fi
  for scheduler in $SCHEDULERS; do
    [[ $scheduler == @(rr|wlc) ]] || give_up "SCHEDULERS has '$scheduler': choose from rr wlc"
    for tool in $AGENT keepalived$variant; do for method in $METHODS; do
      [[ $method == @(dr|nat) ]] || give_up "METHODS has '$method': choose from dr nat"
      LANES+=("$tool-$method-$scheduler")
    done; done
    LANES+=("haproxy$variant-proxy-$scheduler")
  done
  ALL_LANES+=("${LANES[@]}")
}

# run_clients UNIX-MILLISECONDS: the event is due at that time.
run_clients() {
  local lane services=() load
  for lane in "${LANES[@]}"; do services+=("$lane=${ADDRESS[$lane]}:${PORT[$lane]}"); done
  read -ra load <<<"${LOAD[$EVENT]}"
  on c "${PYTHON[@]}" "$DAY/clients.py" "${services[@]}" "${load[@]}" --event-at "${1}e-3" --sources "${CLIENT_ADDRESSES[@]}"
}

start_services() {
  choose_setup "$EVENT"
  assign_ports
  start_web r1 r2 r3
  configure_agent || give_up "$EVENT: the agent is not ready: $(tail -n 3 "$SCRATCH/agent")"
  start_peers
}
stop_services() {
  stop_peers || give_up "$EVENT: keepalived or HAProxy has exited"
  kill_webs
}

is_timed() { is_fatal "$EVENT" && ! is_agentless; }

play_event() {
  local started clients
  start_services
  now_ms started
  sleep 0.5
  exec {clients}< <(run_clients $((started + ${PEERS_LEAD[$PEER_SETTINGS]})))
  read -r -u "$clients" _ || give_up "$EVENT: the clients did not start"
  echo "$EVENT begins at $(date -u +%T.%3N)" >>"$LVS_LAB_LOG/clients.log"
  if is_timed; then start isolation wait-pool r2 d1 d2 --out; fi
  "play_$EVENT" || give_up "$EVENT could not be played"
  record_report "$EVENT" <&"$clients"
  exec {clients}<&-
  stop_services
  check_validity "$EVENT"
  if is_timed; then
    wait "${PIDS[isolation]}"
    check_isolation "$EVENT" "$(cat "$SCRATCH/isolation")"
  fi
  if declare -F "repair_$EVENT" >/dev/null; then "repair_$EVENT" || give_up "$EVENT could not be undone"; fi
}

prepare_day() {
  for EVENT in $EVENTS; do
    [ -n "${TITLE[$EVENT]:-}" ] || give_up "EVENTS has '$EVENT': choose from ${ALL_EVENTS[*]}"
  done
  prepare_hosts || give_up "the hosts could not be prepared"
}

# play_day agents|agentless usual|tuned: the agent's servers, and the settings of its peers.
play_day() {
  SERVERS=$1 PEER_SETTINGS=$2
  choose_lanes
  for EVENT in $EVENTS; do play_event; done
}
