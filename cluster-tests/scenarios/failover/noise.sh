#!/bin/bash
# Gaps, pauses, loss and jitter on a healthy site break no more connections, fail no more requests
# and page no more often than under keepalived. One VIP has direct routing, source NAT and a program
# on the director. The long form plays every level, also in a pair.
# lab: --cluster none --timeout 1500 -- the long form plays 20 events on each of four setups
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"

read -ra EVENTS <<<"$(short_or_long "gap:0.5 outage:2 pause:2 jitter:200" "$(echo {gap,outage,pause}:{0.1,0.3,0.5,1,2} loss:{1,5} jitter:{50,100,200})")"
MACHINES=(d1 d2 r1 r2)
PORTS=(80 81 82)
SPELL=20
CALM=10
# keepalived's broken connections and failed requests, by event.
declare -A REFERENCE=()

local_program() { local host && for host in d1 d2; do on $host web $host 82 >/dev/null 2>&1 & disown; done; }
all_ports_work() { local port && for port in "${PORTS[@]}"; do on c curl -sf -m 1 -o /dev/null "http://$VIP:$port/" || return 1; done; }

# keepalived's defaults, with the check interval of its sample files.
keepalived_service() { # PORT METHOD SERVER_PORT
  printf '%s\n' "virtual_server $VIP $1 {" 'delay_loop 6' 'lb_algo wlc' "lb_kind $2" 'protocol TCP'
  printf "real_server %s $3 {\nHTTP_GET {\nurl {\npath /\n}\n}\n}\n" "$(address r1)" "$(address r2)"
  echo '}'
}
start_keepalived() {
  local host
  direct_routing "$VIP" "r1 r2"
  for host in d1 d2; do
    on $host sysctl -qw net.ipv4.ip_forward=1 net.ipv4.vs.conntrack=1
    on $host nft 'table ip site { chain out { type nat hook postrouting priority srcnat; tcp dport 7 masquerade; }; }'
    {
      printf '%s\n' 'vrrp_instance web {' 'interface eth0' 'virtual_router_id 51' "priority $((200 - 50 * ${host#d}))" "virtual_ipaddress { $VIP }" '}'
      keepalived_service 80 DR 80
      keepalived_service 81 NAT 7
    } | keepalived_run $host
  done
}

# start_agents HOSTS SERVER_KEYS [VIP_KEY]
start_agents() {
  printf '%s\n' '[[vip]]' 'name = "web"' "addresses = [\"$VIP\"]" 'interface = "eth0"' "${3:-}" >"$SCRATCH/cluster.toml"
  form-cluster --hosts "$1" "$SCRATCH/cluster.toml" >/dev/null || give_up "no cluster"
  cat >>"$SCRATCH/cluster.toml" <<TOML
[[service]]
name = "direct"
vip = "web"
port = 80
check = { type = "http" }
server = [{ name = "r1", address = "$(address r1)"$2 }, { name = "r2", address = "$(address r2)"$2 }]
[[service]]
name = "translated"
vip = "web"
port = 81
forward = "nat"
source_nat = true
check = { type = "http" }
server = [{ name = "r1", address = "$(address r1):7"$2 }, { name = "r2", address = "$(address r2):7"$2 }]
TOML
  on d1 lvs-agent apply --yes --wait "$SCRATCH/cluster.toml" >/dev/null || give_up "the services are not applied"
}

# make_noise KIND SIZE. A path has two links, and each applies its share in both directions.
make_noise() {
  local host
  case $1 in
  gap) cut "$(holder)" && sleep "$2" ;;
  outage) for host in "${MACHINES[@]}"; do cut "$host"; done && sleep "$2" ;;
  pause) pause_machines "$2" "$(holder)" ;;
  loss) for host in "${MACHINES[@]}"; do loss "$host" "$(($2 / 2)).$(($2 % 2 * 5))"; done && sleep $SPELL ;;
  jitter) for host in "${MACHINES[@]}"; do delay "$host" $(($2 / 4)) $(($2 / 4)); done && sleep $SPELL ;;
  esac
  heal
}

# measure EVENT: sets $LOST (of 18 connections), $FAILED and $MOVES.
measure() {
  local port
  start watch watch-holders --every 50 --no-arp --for 900 --log "$SCRATCH/holders"
  for port in "${PORTS[@]}"; do
    start "busy$port" ip netns exec c probe tcp "$VIP:$port" --connections 3 --every 500 --timeout 15000 --for 900
    start "idle$port" ip netns exec c probe tcp "$VIP:$port" --connections 3 --every 5500 --timeout 15000 --for 900
    start "new$port" ip netns exec c probe http "http://$VIP:$port/" --every 333 --timeout 5000 --for 900
  done
  sleep "0.$((600 + RANDOM % 400))"
  make_noise "${1%:*}" "${1#*:}"
  sleep $CALM
  end watch "${PORTS[@]/#/busy}" "${PORTS[@]/#/idle}" "${PORTS[@]/#/new}" || give_up "a probe has ended early"
  LOST=18 FAILED=0
  for port in "${PORTS[@]}"; do
    collect "busy$port" >/dev/null && LOST=$((LOST - $(value alive "$LINE")))
    collect "idle$port" >/dev/null && LOST=$((LOST - $(value alive "$LINE")))
    collect "new$port" >/dev/null && FAILED=$((FAILED + $(value failed "$LINE")))
  done
  collect watch >/dev/null
  MOVES=$(awk '$2 ~ /^d[12]$/ { if (last && $2 != last) moves++; last = $2 } END { print moves + 0 }' "$SCRATCH/holders")
}

pages_since() { ask d1 events --json --since 5m | jq -s "map(select(.unix_ms >= $1 and .kind == \"condition-raised\")) | length"; }

play() { # SETUP
  local event began lost failed
  local_program
  wait_until 30 all_ports_work || give_up "$1 does not serve"
  sleep $CALM
  for event in "${EVENTS[@]}"; do
    now_ms began
    measure "$event"
    figure "$1.$event.moves" "$MOVES"
    if [ "$1" = keepalived ]; then
      REFERENCE[$event]="$LOST $FAILED"
      figure "$1.$event.broken" "$LOST" && figure "$1.$event.failed" "$FAILED"
      continue
    fi
    read -r lost failed <<<"${REFERENCE[$event]}"
    expect_le "$1.$event.broken" "$LOST" "$lost"
    expect_le "$1.$event.failed" "$FAILED" "$failed"
    expect_le "$1.$event.pages" "$(pages_since "$began")" 0
  done
}

start_keepalived && play keepalived
keepalived_teardown
start_agents d1,d2,r1,r2 '' && play lease
[ -n "${LVS_LONG:-}" ] || exit 0
for setup in pair-lease pair-vrrp; do
  forget_all
  vip_on_lo r1 || direct_routing "$VIP" "r1 r2"
  start_agents d1,d2 ', agentless = true' "$([ $setup = pair-lease ] || echo 'vrrp = { vrid = 51 }')"
  play $setup
done
