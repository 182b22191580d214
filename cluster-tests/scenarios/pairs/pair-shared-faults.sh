#!/bin/bash
# Faults that both proxies of a pair share, in a backend or the switch, leave the VIP and its open
# connections where they are. A proxy that alone loses its backend gives the VIP up.
# lab: --cluster none --real-servers 2 --packages haproxy:haproxy
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/pair.sh"

{
  printf '%s\n' global 'maxconn 100' 'nbthread 1' defaults 'timeout connect 1s' 'timeout client 1h' 'timeout server 1h' \
    'listen app' 'mode http' 'bind :80' "server app $(address r1):80 check" \
    'listen echo' 'mode tcp' 'bind :7' "server echo $(address r2):7"
  block '# haproxy.cfg'
} >"$SCRATCH/haproxy.cfg"
start_proxy() { on "$1" haproxy -D -f "$SCRATCH/haproxy.cfg" -p "$SCRATCH/haproxy.$1"; }
# The proxies check their backend at different moments.
start_proxy d1 && sleep 1 && start_proxy d2
for host in d1 d2; do setting $host "$(guide_track)"; done
form_pair < <(guide_file)
# A tie between two MASTERs goes to the higher address.
holds d1 || on d1 lvs-agent switchover web --to d1 || give_up "d1 does not take the VIP"

# survives NAME CMD…
survives() {
  pair_is_whole
  start open on c probe tcp "$VIP:7" --connections 4 --every 500 --for 120 --timeout 60000
  sleep 1 && "${@:2}"
  end open && collect open
  expect_eq "$1: open connections" "$(value alive "$LINE")" 4
  expect "$1: d1 has the VIP" holds d1
}
deploy() {
  crash-web r1 && sleep 10
  expect "the failing track is reported" problem d1 'track proxy fails'
  start-web r1 && sleep 8
}
ports() { local host && for host in c d1 d2 r1 r2; do ip link set "$host-0" "$@"; done; }
switch_reboots() { ports down nomaster && sleep 2 && ports up && sleep 3 && ports master br0 && sleep 10; }

survives "the backend is deployed" deploy
survives "the switch reboots" switch_reboots

pair_is_whole && mark
# Its track fails twice, and then passes before the other node has taken over.
for _ in 1 2 3; do
  kill -KILL "$(cat "$SCRATCH/haproxy.d1")" && sleep 0.35 && start_proxy d1 && sleep 2.08
done
expect "a proxy that restarts at once keeps the VIP" not logged 'VIP acquired' d2

cut d1 r1
expect "a proxy that alone has no backend gives the VIP up" wait_until 15 holds d2
heal && crash-web r1 && sleep 12
kill -KILL "$(cat "$SCRATCH/haproxy.d2")"
expect "a dead proxy does so too, although both tracks fail" wait_until 2 holds d1
is_critical() { [ "$(status d2 .health)" = critical ]; }
POLL=0.5 expect "health is critical while the backend is down" wait_until 8 is_critical
kill -KILL "$(cat "$SCRATCH/haproxy.d1")"
POLL=0.5 expect "health is critical without any proxy" wait_until 8 is_critical
