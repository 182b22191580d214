#!/bin/bash
# In a load peak of 105% or 133% of a pool's capacity, with or without a reserve, clients fare no worse
# than under keepalived with a timeout of 3 s, and every server is back 15 s later. One slow server
# beside an idle one still leaves. The long form adds pools of ten servers.
# lab: --cluster none --real-servers 1 --timeout 900 --packages /usr/bin/python3:python3 -- two balancers carry the peaks in turn
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"

LIB=$(dirname "$0")/../../lib
PYTHON=(/usr/bin/python3 -I -S)
# Both peaks leave a queue of up to 2 s, so keepalived takes no server out.
declare -A PEAK_S=([105]=16 [133]=5)
# Two runs of one balancer differ by a request or two in the longest queue.
SPREAD_MS=200

# Each service has its own ports on r1, from the service's port on. The reserve's is the last.
SERVICES=() PORTS=() port=1000
for servers in 2 3 $(short_or_long '' 10); do
  for percent in 105 133; do
    for reserves in 0 1; do
      port=$((port + 20))
      SERVICES+=("$port $servers $percent $reserves")
      mapfile -t -O ${#PORTS[@]} PORTS < <(seq $port $((port + servers + reserves - 1)))
    done
  done
done
start pools on r1 "${PYTHON[@]}" "$LIB/ordinary-day/server.py" r1 limited "${PORTS[@]}" 900
start slow on r1 "${PYTHON[@]}" "$LIB/ordinary-day/server.py" r1 limited 901
on r1 sysctl -qw net.ipv4.conf.{all,eth0}.accept_redirects=0
on r1 ip route add 10.0.0.10/32 via "$VIP"

agent_service() { # PORT SERVERS PERCENT RESERVES
  local n
  printf '%s\n' '[[service]]' "name = \"s$1\"" 'vip = "web"' "port = $1" 'scheduler = "rr"' 'forward = "nat"' \
    'check = { type = "http", path = "/health", in_path = false }'
  for ((n = 0; n < $2 + $4; n++)); do
    printf '%s\n' '[[service.server]]' "name = \"n$n\"" 'address = "10.0.0.21"' "port = $(($1 + n))" 'agentless = true'
    [ $n -lt "$2" ] || echo 'backup = true'
  done
}
keepalived_service() { # PORT SERVERS PERCENT RESERVES
  local n
  printf '%s\n' "virtual_server $VIP $1 {" 'delay_loop 3' 'lb_algo rr' 'lb_kind NAT' 'protocol TCP'
  [ "$4" = 0 ] || echo "sorry_server 10.0.0.21 $(($1 + $2))"
  for ((n = 0; n < $2; n++)); do
    printf '%s\n' "real_server 10.0.0.21 $(($1 + n)) {" 'HTTP_GET {' 'url {' 'path /health' '}' 'connect_timeout 3' '}' '}'
  done
  echo '}'
}
# shellcheck disable=SC2086
each_service() { local service && for service in "${SERVICES[@]}"; do "$1" $service; done; }
load_option() { echo "$1:$2:$3:${PEAK_S[$3]}"; }
# play BALANCER: the shorter peaks go first, so that each load ends 15 s after its peak.
play() {
  local percent loads
  for percent in 133 105; do
    mapfile -t loads < <(each_service load_option | grep ":$percent:")
    start "$1-$percent" on c "${PYTHON[@]}" "$LIB/peak-clients.py" "${LVS_LAB_SEED:-1}" "$VIP" "${loads[@]}"
  done
  for percent in 133 105; do
    collect "$1-$percent" >/dev/null && echo "$LINE" >>"$SCRATCH/$1"
    [ "$1" = keepalived ] || each_service "is_whole_after_$percent"
  done
}
in_rotation() { on "$(holder)" ipvsadm -Ln -t "$VIP:$1" | awk '$1 == "->" && $4 + 0 > 0' | wc -l; }
has_in_rotation() { [ "$(in_rotation "$1")" = "$2" ]; }
title() { echo "servers_$2.peak_$3.reserves_$4"; }
is_whole() { expect_eq "$(title "$@"): servers in rotation after the peak" "$(in_rotation "$1")" "$2"; }
is_whole_after_105() { [ "$3" != 105 ] || is_whole "$@"; }
is_whole_after_133() { [ "$3" != 133 ] || is_whole "$@"; }
is_ready() { wait_until 20 has_in_rotation "$1" "$2" || give_up "the pool of port $1 is not full"; }
compare() {
  local ours theirs
  ours=$(grep "^port=$1 " "$SCRATCH/agent")
  theirs=$(grep "^port=$1 " "$SCRATCH/keepalived")
  figure "$(title "$@").keepalived" "$(value failed "$theirs")/$(value p99_ms "$theirs")"
  expect_le "$(title "$@").failed" "$(value failed "$ours")" "$(value failed "$theirs")"
  expect_le "$(title "$@").p99_ms" "$(value p99_ms "$ours")" $(($(value p99_ms "$theirs") + SPREAD_MS))
}

echo "== keepalived"
on d1 sysctl -qw net.ipv4.ip_forward=1
on d1 ip addr add "$VIP/32" dev eth0
keepalived_run d1 < <(each_service keepalived_service)
sleep 2 && each_service is_ready
play keepalived
kill "$(<"$SCRATCH/keepalived.d1.pid")" && sleep 2
on d1 ip addr del "$VIP/32" dev eth0

echo "== lvs-agent"
{ vips_alone && each_service agent_service && agent_service 900 2 0 0; } >"$SCRATCH/cluster.toml"
form-cluster --hosts d1,d2 "$SCRATCH/cluster.toml" || give_up "no cluster"
wait_until 20 held && each_service is_ready
first=$(holder)
play agent
each_service compare
expect "the VIP has stayed" holds "$first"

echo "== One slow server"
kill -USR2 "${PIDS[slow]}"
expect "it leaves a pool of two" wait_until 3 has_in_rotation 900 1
end pools slow
