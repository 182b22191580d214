#!/bin/bash
# Overloaded servers that respond with 503 while their queue is full stay in rotation once the check
# knows them as busy. Hardly more requests then fail than with a check that accepts 503. A server
# whose check keeps saying 503 leaves nevertheless.
# lab: --cluster none --real-servers 1 --packages /usr/bin/python3:python3
. "$(dirname "$0")/../../lib.sh"

LIB=$(dirname "$0")/../../lib
PYTHON=(/usr/bin/python3 -I -S)
CHECKED=1000 TOLERANT=2000

for port in {1,2}00{0..2}; do start "web-$port" on r1 "${PYTHON[@]}" "$LIB/ordinary-day/server.py" r1 shedding "$port"; done
on r1 sysctl -qw net.ipv4.conf.{all,eth0}.accept_redirects=0
on r1 ip route add 10.0.0.10/32 via "$VIP"
service() { # PORT CHECK
  local n
  printf '%s\n' '[[service]]' "name = \"s$1\"" 'vip = "web"' "port = $1" 'scheduler = "rr"' 'forward = "nat"' 'vip_probe = false' "check = $2"
  for n in 0 1 2; do
    printf '%s\n' '[[service.server]]' "name = \"n$n\"" 'address = "10.0.0.21"' "port = $(($1 + n))" 'agentless = true'
  done
}
{
  vips_alone
  service $CHECKED '{ type = "http", path = "/health", in_path = false }'
  # The control's probes take as much room in the queues.
  service $TOLERANT '{ type = "http", path = "/health", status = ["200-599"], in_path = false }'
} >"$SCRATCH/cluster.toml"
form-cluster --hosts d1,d2 "$SCRATCH/cluster.toml" && wait_until 20 held || give_up "no cluster"
first=$(holder)
has_in_rotation() { [ "$(on "$first" ipvsadm -Ln -t "$VIP:$1" | awk '$1 == "->" && $4 + 0 > 0' | wc -l)" = "$2" ]; }
wait_until 20 has_in_rotation $CHECKED 3 && wait_until 20 has_in_rotation $TOLERANT 3 || give_up "the pools are not full"
count() { value "$1" "$(grep "^port=$2 " <<<"$LINE")"; } # NAME PORT
peak() { start peak on c "${PYTHON[@]}" "$LIB/peak-clients.py" "${LVS_LAB_SEED:-1}" "$VIP" "$@"; }

echo "== A peak of 110%"
peak $CHECKED:3:110:30 $TOLERANT:3:110:30
collect peak
# The first 503 of an idle server wins, so each server leaves once as the peak begins.
figure failed "$(count failed $CHECKED)/$(count failed $TOLERANT)"
expect_le failed_later "$(count failed_later $CHECKED)" $(($(count failed_later $TOLERANT) * 6 / 5))
expect "the VIP has stayed" holds "$first"

echo "== A server says 503 on purpose during a peak"
peak $CHECKED:3:110:15
sleep 8 && kill -USR1 "${PIDS[web-1000]}"
is_out() { ! on "$first" ipvsadm -Ln -t "$VIP:$CHECKED" | awk '$4 + 0 > 0' | grep -q ':1000 '; }
expect "it leaves" wait_until 6 is_out
end peak web-{1,2}00{0..2}
