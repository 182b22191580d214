#!/bin/bash
# Every scheduler distributes requests and open connections as expected, with every forwarding
# method and for IPv4 and IPv6. Prints a table. Also tests connection thresholds.
# lab: --timeout 600 -- 140 services get twelve requests each, and it waits for connections to expire
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/spread.sh"

WAYS=(dr nat ipip gre gue)
for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done

# servers FAMILY [KEY=VALUE…]: r1 to r3 with weights 1 to 3.
servers() {
  local n key
  for n in 1 2 3; do
    printf '[[service.server]]\nname = "r%d"\nweight = %d\n' $n $n
    if [ "$1" = 4 ]; then printf 'address = "10.0.0.2%d"\n' $n; else printf 'address = "2001:db8::2%d"\nnode = "r%d"\n' $n $n; fi
    for key in "${@:2}"; do printf '%s\n' "$key"; done
  done
}
{
  # The last two addresses are the gateways for NAT responses.
  printf '[[vip]]\nname = "web"\naddresses = ["%s", "%s", "10.0.0.101", "2001:db8::101"]\ninterface = "eth0"\n' "$VIP" $V6
  port=10000
  for scheduler in "${SCHEDULERS[@]}"; do
    for way in "${WAYS[@]}"; do
      for family in 4 6; do
        if [ $family = 4 ]; then at=$VIP; else at=$V6; fi
        service "$scheduler-$way-$family" "$at" "$scheduler"
        printf 'port = %d\n' $port
        case $way in
        dr) servers $family ;;
        nat) printf 'forward = "nat"\n' && servers $family 'port = 80' ;;
        # GUE is received only on IPv4 addresses, and carries IPv6 inside.
        gue) printf 'forward = "tun"\ntunnel = "gue"\n' && servers 4 ;;
        *) printf 'forward = "tun"\ntunnel = "%s"\n' "$way" && servers $family ;;
        esac
      done
      port=$((port + 1))
    done
  done
  # r1 gets connections again once it has none, r2 once it is below three quarters of its upper
  # threshold, and r3 always.
  service limited "$VIP" rr && printf 'port = 10900\n'
  printf '[[service.server]]\nname = "r1"\naddress = "10.0.0.21"\nupper_threshold = 4\nlower_threshold = 1\n'
  printf '[[service.server]]\nname = "r2"\naddress = "10.0.0.22"\nupper_threshold = 4\n'
  printf '[[service.server]]\nname = "r3"\naddress = "10.0.0.23"\n'
  # A closed connection counts until this timeout.
  printf '[ipvs]\ntcp_fin_timeout = "5s"\n'
} >"$SCRATCH/all.toml"
expect "the cluster serves at first" wait_until 20 serves
expect "141 services are applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/all.toml"
expect "every server of each is in" wait_until 30 all_in 423

for server in r1 r2 r3; do
  # shellcheck disable=SC2046
  start web-$server on $server web $server $(seq 10000 $((port - 1))) 10900
done
sleep 0.5

# open NAME PORT N: opens N connections, which stay open until `close NAME…`.
# connections PORT [all]: prints the connections of r1, r2 and r3 as "A/B/C". "all" includes closed
# ones that the kernel still counts.
open() { start "open-$1" on c probe tcp "$VIP:$2" --connections "$3" --every 1000 --for 240; }
close() { local name && for name in "$@"; do kill "${PIDS[open-$name]}" && wait "${PIDS[open-$name]}"; done; }
connections() {
  on "$(holder)" ipvsadm -Ln -t "$VIP:$1" | awk -v all="${2:-}" '
    $2 ~ /^10[.]/ { sub(/:.*/, "", $2); n[$2] = $5 + (all ? $6 : 0) }
    END { printf "%d/%d/%d", n["10.0.0.21"], n["10.0.0.22"], n["10.0.0.23"] }'
}
port_of() { # SCHEDULER WAY
  local at=10000 scheduler way
  for scheduler in "${SCHEDULERS[@]}"; do
    for way in "${WAYS[@]}"; do
      if [ "$scheduler $way" = "$1 $2" ]; then echo $at && return; fi
      at=$((at + 1))
    done
  done
}
# Schedulers that use connection counts: open three connections, then more, over weights 1, 2 and 3.
# These totals have only one valid distribution.
declare -A FIRST=([lc]=1/1/1 [wlc]=1/1/1 [sed]=0/1/2 [nq]=1/1/1) MORE=([lc]=12 [wlc]=9 [sed]=12 [nq]=12) THEN=([lc]=5/5/5 [wlc]=2/4/6 [sed]=2/5/8 [nq]=2/5/8)
for round in first 'then'; do
  for scheduler in lc wlc sed nq; do
    for way in dr nat ipip; do
      if [ $round = first ]; then count=3; else count=${MORE[$scheduler]}; fi
      open "$scheduler-$way-$round" "$(port_of $scheduler $way)" "$count"
    done
  done
  sleep 1
  for scheduler in lc wlc sed nq; do
    if [ $round = first ]; then wanted=${FIRST[$scheduler]}; else wanted=${THEN[$scheduler]}; fi
    for way in dr nat ipip; do expect_eq "$scheduler by $way: open connections, $round" "$(connections "$(port_of $scheduler $way)")" "$wanted"; done
  done
done
# twos draws two servers by weight and picks the less loaded, so its result is random but close to
# the weights.
open twos "$(port_of twos dr)" 120
sleep 1
IFS=/ read -r a b c <<<"$(connections "$(port_of twos dr)")"
expect_eq "twos: open connections" $((a + b + c)) 120
expect_ge "twos_r1" "$a" 10
expect_le "twos_r1" "$a" 30
expect_ge "twos_r2" "$b" 28
expect_le "twos_r2" "$b" 52
expect_ge "twos_r3" "$c" 48
close twos {lc,wlc,sed,nq}-{dr,nat,ipip}-{first,then}

printf '%-10s' ""
for way in "${WAYS[@]}"; do printf '%-10s%-10s' "$way v4" "$way v6"; done
echo
port=10000 wrong=""
for scheduler in "${SCHEDULERS[@]}"; do
  printf '%-10s' "$scheduler"
  for way in "${WAYS[@]}"; do
    for at in "$VIP" "[$V6]"; do
      got=$(by_http "http://$at:$port/")
      is_expected_spread "$scheduler" "$got" || wrong="$wrong $scheduler-$way-$at:$got"
      printf '%-10s' "$got"
    done
    port=$((port + 1))
  done
  echo
done
expect_eq "services with an unexpected distribution" "$wrong" ""

# Thresholds: three connections stay open, and twelve are closed again.
has_all() { [ "$(connections 10900 all)" = "$1" ]; }
open stay 10900 3
sleep 0.5
expect_eq "thresholds: three connections" "$(connections 10900)" 1/1/1
open go 10900 12
sleep 0.5
expect_eq "thresholds: fifteen, of which r1 and r2 take four each" "$(connections 10900)" 4/4/7
close go
expect "thresholds: connections that have ended are forgotten" wait_until 150 has_all 1/1/1
expect_eq "thresholds: r1 has one left and gets none, r2 gets up to four" "$(by_http "http://$VIP:10900/")" 0/3/9
close stay
expect "thresholds: all are forgotten" wait_until 150 has_all 0/0/0
expect_eq "thresholds: r1 gets connections again" "$(by_http "http://$VIP:10900/")" 4/4/4
end web-r1 web-r2 web-r3
