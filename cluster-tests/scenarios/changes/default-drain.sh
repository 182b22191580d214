#!/bin/bash
# By default a removed server finishes its connections, until it is disabled or its machine falls
# silent, and its sticky clients move at once. A drain under `mh` fails no client. An outage names the
# change before it, and a healthy server that is drained.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/changes.sh"

does() { exits 0 "$*" on d1 lvs-agent "$@"; }
served_by() { [ "$(requests "$1" "$(on c probe http "http://$VIP/" --every 100 --for 1)")" -ge 9 ]; }
open_connections() {
  start echo on c probe tcp "$VIP:80" --connections 6 --every 100 --for "$1"
  expect "r3 has two connections" wait_until 5 has_connections r3 2
}

edited rr 's/^scheduler = .*/scheduler = "rr"\nvip_probe = false/'
does apply --wait "$SCRATCH/rr.toml"
open_connections 15
does server remove http/r3 --strict
collect echo
expect_eq "connections alive" "$(value alive "$LINE")" 6
expect "r3 gets no new ones" both weighs r3 0
does disable r3
expect "r3 leaves IPVS" wait_until 1 both weighs r3 ""

echo "== A machine that serves without its agent, and then loses power"
does apply --wait "$SCRATCH/rr.toml"
does server remove http/r3
stop-agent r3
expect "r3 stays in IPVS" not wait_until 15 not both weighs r3 0
power-off r3
expect "r3 leaves IPVS" wait_until 12 both weighs r3 ""
expect_ge silence_ms "$WAITED" 7000
power-on r3
expect "r3 is back" wait_until 20 sees_reachable d1 r3

echo "== Sticky clients"
does service set http 'persistence={timeout="1h"}' --wait
if served_by r1; then sticky=r1 next=r2; else sticky=r2 next=r1; fi
does server remove http/$sticky --wait
expect "the client moves" served_by $next
expect "its server stays in IPVS" both weighs $sticky 0
does rollback --wait

echo "== Hashing"
does service set http scheduler=mh --unset persistence --wait
for server in r1 r2; do
  does drain $server --strict --wait --reason 'disk swap'
  expect "the client is served" serves_client
  [ $server = r2 ] || does enable $server --wait
done

echo "== An outage"
crash-web r1
expect "it names the drained server" wait_until 5 problem d2 'http/r2 could serve, but was drained by root on d1 \(disk swap\).*enable http/r2'
expect "it names the change" problem d2 'revision [0-9]+ \(edit of service http by root\).*`lvs-agent rollback`'
wait_until 5 problem d1 'service http is down'
does status
said 'critical: service http is down'
said '\(for'
