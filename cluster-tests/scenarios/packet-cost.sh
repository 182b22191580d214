#!/bin/bash
# The time per forwarded packet for DR and NAT at 1,000 and 400,000 connections, beside a table made
# by ipvsadm with stock settings.
# lab: --rarely --figures --time real --cluster none --memory 2048 --kernel-arg ip_vs.conn_tab_bits=20 --timeout 1200 -- fills four tables with 400,000 connections each
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/lib/phases.sh"

# d1 runs the agent. d2 and r2 have stock tables; r2 shows how much two equal directors differ. r3
# is the server.
STOCK=10.0.0.200 TWIN=10.0.0.201 SERVER=$(address r3)
ROUNDS=9
BITS=$(cat /sys/module/ip_vs/parameters/conn_tab_bits)
# The table size is a boot parameter. Since Linux 7.1 each host has its own table, which
# conn_lfactor holds at the stock size. On older kernels all hosts share one, and the stock figure
# for 400,000 connections needs a second run with --kernel-arg ip_vs.conn_tab_bits=12. Ignore the
# agent's figure in that run: its entries come after the stock director's in each bucket.
OWN_TABLES=$([ -e /proc/sys/net/ipv4/vs/conn_lfactor ] && [ "$BITS" -gt 12 ] && echo yes)

rules() { # dr|nat
  vips_alone
  printf '[[service]]\nname = "udp"\nvip = "web"\nprotocol = "udp"\nport = 9\nscheduler = "rr"\nforward = "%s"\n' "$1"
  printf '[service.check]\ntype = "tcp"\nport = 80\n[[service.server]]\nname = "r3"\naddress = "%s"\nagentless = true\n' "$SERVER"
}
stock() { # HOST ADDRESS dr|nat CONNECTIONS
  power-off "$1" && power-on "$1" && on "$1" ip addr add "$2/32" dev eth0 && on "$1" ipvsadm -A -u "$2:9" -s rr &&
    on "$1" ipvsadm -a -u "$2:9" -r "$SERVER:9" "$([ "$3" = dr ] && echo -g || echo -m)" || give_up "no stock table on $1"
  [ "$3" = dr ] || on "$1" sysctl -qw net.ipv4.ip_forward=1
  [ -z "$OWN_TABLES" ] || on "$1" sysctl -qw net.ipv4.vs.conn_lfactor="$([ "$4" = 1000 ] && echo -2 || echo 7)"
}
buckets() { on "$1" sed -n '1s/.*size=\([0-9]*\).*/\1/p' /proc/net/ip_vs; }
connections() { on "$1" awk '$1 == "->" { sum += $5 + $6 } END { print sum }' /proc/net/ip_vs; }
received() { on r3 awk '$1 == "Udp:" && $3 ~ /^[0-9]/ { print $3 }' /proc/net/snmp; }
forwards() { holds d1 && on d1 ipvsadm -Sn | grep -q -- "-r $SERVER:9 $([ "$1" = dr ] && echo -g || echo -m) -w 1"; }

# middle EXPRESSION: its median over the turns of a round.
middle() { awk -F, "{ print int($1) }" "$SCRATCH/round" | sort -n | awk '{ value[NR] = $1 } END { print value[int(NR / 2) + 1] }'; }
measure() { # dr|nat CONNECTIONS TURNS_PER_ROUND ADDRESS…
  local name=$1_$2 address targets=() before round
  for address in "${@:4}"; do
    targets+=("$address:9")
    on c ip neigh flush to "$address" && on c ping -c 1 -W 2 "$address" >/dev/null || give_up "$address does not answer"
  done
  on d1 ping -c 1 "$SERVER" >/dev/null && on d2 ping -c 1 "$SERVER" >/dev/null && on r2 ping -c 1 "$SERVER" >/dev/null
  before=$(received)
  on c probe flows "${targets[@]}" --flows "$2" --rounds $((ROUNDS * $3)) --batches 1 >"$SCRATCH/turns" || give_up "no traffic"
  # The machine's speed drifts, so each batch is compared with the stock director's in the same
  # turn.
  for ((round = 0; round < ROUNDS; round++)); do
    sed -n "$((round * $3 + 1)),$(((round + 1) * $3))s/ns=//p" "$SCRATCH/turns" >"$SCRATCH/round"
    keep "$name.agent_ns" "$(middle '$1')" && keep "$name.stock_ns" "$(middle '$2')"
    keep "$name.permille_of_stock" "$(middle '1000 * $1 / $2')"
    [ "$2" != 1000 ] || keep "$name.twin_permille_of_stock" "$(middle '1000 * $3 / $2')"
  done >/dev/null
  # A dropped packet is cheap, so the figures count only if all were forwarded.
  expect_eq "$name: datagrams at the server" $(($(received) - before)) $((${#targets[@]} * ($2 + ROUNDS * $3 * 250)))
  expect_eq "$name: connections" "$(connections d1) $(connections d2)" "$2 $2"
  [ -z "$OWN_TABLES" ] || expect_eq "$name: buckets of the stock table" "$(buckets d2)" 4096
  figure "$name.buckets" "agent $(buckets d1), stock $(buckets d2)"
  figure "$name.agent_ns" "$(median_of "$name.agent_ns")"
  figure "$name.stock_ns" "$(median_of "$name.stock_ns")"
  if [ "$2" = 1000 ]; then
    missed "$name.permille_of_stock" 1030 -
    summary "$name.twin_permille_of_stock" - -
  else
    missed "$name.permille_of_stock" "$([ -n "$OWN_TABLES" ] && echo 350 || echo -)" -
  fi
}

on r3 sysctl -qw net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.arp_announce=2
for address in "$VIP" $STOCK $TWIN; do on r3 ip addr add "$address/32" dev lo; done
vips_alone >"$SCRATCH/rules.toml"
form-cluster --hosts d1,r1 "$SCRATCH/rules.toml" >/dev/null || give_up "no cluster"
for method in dr nat; do
  rules $method >"$SCRATCH/rules.toml"
  on d1 lvs-agent apply "$SCRATCH/rules.toml" >/dev/null || give_up "$method is not applied"
  power-off d1 && power-on d1
  stock d2 $STOCK $method 1000
  stock r2 $TWIN $method 1000
  POLL=0.5 wait_until 60 forwards $method || give_up "d1 does not forward by $method"
  measure $method 1000 200 "$VIP" $STOCK $TWIN
  stock d2 $STOCK $method 400000
  measure $method 400000 30 "$VIP" $STOCK
done
