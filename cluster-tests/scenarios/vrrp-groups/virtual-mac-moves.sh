#!/bin/bash
# Planned moves of groups with a virtual MAC lose no request: a switchover, preemption and a stop, in
# both families, with a prefix length and a link-local gateway.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"

for host in c d1 d2 r1 r2; do add_v6_address $host; done
rules() { # PRIORITY of d1
  local vrrp="interval = \"200ms\", virtual_mac = true, sync = \"both\", priorities = { d1 = $1, d2 = 100 }"
  group "$VIP/24" && echo "vrrp = { vrid = 51, $vrrp }"
  group fe80::1 $V6 | sed s/web/six/ && echo "vrrp = { vrid = 52, $vrrp }"
  service http 'port = 80' "addresses = [\"$VIP\"]" && server r1 && server r2
  service http6 'port = 80' "addresses = [\"$V6\"]" | sed s/web/six/ && server6 r1 && server6 r2
}
links() { on "$1" ip -br link show type macvlan | wc -l; }
is_on() { [ "$(links "$1") $(links "$(other "$1")")" = "2 0" ]; }

moves() { # NAME DIRECTOR CMD…
  local family
  # A lost SYN is sent again after a second, which is past this timeout.
  start ipv4 on c probe http "http://$VIP/" --every 3 --for 30 --timeout 900
  start ipv6 on c probe http "http://[$V6]/" --every 3 --for 30 --timeout 900
  sleep 0.2
  expect "$1 starts" show_output "${@:3}"
  expect "$1: the groups are on $2" wait_until 5 is_on "$2"
  sleep 1
  for family in ipv4 ipv6; do
    expect "$1: the $family client ran until here" end $family
    collect $family
    expect_eq "$1: failed $family requests" "$(value failed "$LINE")" 0
  done
  expect "$1: the gateway answers" show_output on c ping -q -c 1 -W 1 fe80::1%eth0
}

expect "the cluster serves at first" wait_until 20 serves
applied "virtual MACs" < <(rules 200)
wait_until 20 is_on d1 || give_up "d1 does not get the groups"
sleep 2
expect_eq "addresses on the links" "$(on d1 ip -o addr show type macvlan | wc -l)" 3
rules 50 >"$SCRATCH/lower.toml"
moves preemption d2 on d1 lvs-agent apply --prune "$SCRATCH/lower.toml"
moves switchover d1 on d1 lvs-agent switchover web --wait
# Only a dense burst hits the moment in which a new IPv6 address is not local yet.
for to in d2 d1; do
  start burst on c probe http "http://[$V6]/" --every 0.1 --for 0.07 --timeout 900
  expect "a switchover to $to in a burst" show_output on d1 lvs-agent switchover web --wait
  collect burst
  expect_eq "failed requests of the burst" "$(value failed "$LINE")" 0
  sleep 1
done
moves stop d2 stop-agent d1
