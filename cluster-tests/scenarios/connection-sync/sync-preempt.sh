#!/bin/bash
# With multicast sync, a returning director preempts a VRRP VIP and a leased VIP only after it has
# resynced their connections, so idle connections survive.
# lab: -- a connection to each VIP is idle for 30 s while the director returns
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/sync.sh"

BEST=10.0.0.101
{
  printf '%s\n' '[vip.vrrp]' 'vrid = 51' 'priorities = { d1 = 200, d2 = 100 }' >"$SCRATCH/vrrp"
  sed "/^interface = /r $SCRATCH/vrrp" "$LVS_LAB_CLUSTER"
  printf '%s\n' '' '[ipvs.sync]' 'id = 1' '' '[[vip]]' 'name = "best"' "addresses = [\"$BEST\"]" 'interface = "eth0"' 'prefer = ["d1", "d2"]' 'preempt = true' 'preempt_delay = "5s"'
  printf '%s\n' '' '[[service]]' 'name = "more"' 'vip = "best"' 'port = 80' 'forward = "dr"' '[service.check]' 'type = "http"' 'path = "/"'
  for n in 1 2 3; do printf '[[service.server]]\nname = "r%d"\naddress = "10.0.0.2%d"\n' $n $n; done
} >"$SCRATCH/cluster.toml"
show_output on d1 lvs-agent apply "$SCRATCH/cluster.toml" || give_up "the configuration is not applied"

both_on() { [ "$(holder)" = "$1" ] && [ "$(holder $BEST)" = "$1" ]; }
served() { on c curl -sf -m 0.3 -o /dev/null "http://$BEST/" && on c curl -sf -m 0.3 -o /dev/null "http://$VIP/"; }
expect "both VIPs are on d1, which they prefer" wait_until 40 both_on d1
expect "both directors are fit" wait_until 30 all_fit
expect "clients are served" wait_until 10 served

power-off d1
expect "both VIPs are on d2" wait_until 10 both_on d2
expect "clients are served by it" wait_until 5 served
start by_vrrp on c probe tcp "$VIP:80" --every 30000 --for 33
start by_lease on c probe tcp "$BEST:80" --every 30000 --for 33
sleep 0.5
mark
power-on d1
expect "d1 learns of the open connections" wait_until 10 learned d1
figure learned_ms "$WAITED"
expect "until then both VIPs stay on d2" both_on d2
# It must be stable for 5 s first. VRRP then takes three seconds, and the lease another five.
expect "d1 takes both VIPs back by itself" wait_until 18 both_on d1
figure back_ms "$WAITED"
for how in by_vrrp by_lease; do
  collect $how
  expect_eq "the idle connection through the VIP held $how" "$(value end "$LINE") $(value echoed "$LINE")" "alive 2"
done
