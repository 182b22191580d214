#!/bin/bash
# Two directors and three witnesses check 200 agentless servers (5,000 with --long) every second.
# Counts the checks and path probes that reach each server, also when two services share it.
# lab: --rarely --cluster none --real-servers 4 --memory 2048 --timeout 1800 -- five agents send 1,000 probes a second, or 25,000 with --long
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/many-servers.sh"

# All checkers together send at most five probes per interval (docs/server-failures.md).
BUDGET=5 SPAN=$(short_or_long 10 2)
many_servers "$(short_or_long 200 5000)" d1 d2 r1 r2 r3
form-cluster --hosts d1,d2,r1,r2,r3 "$SCRATCH/none.toml" || give_up "no cluster"

# within_budget NAME COUNT MS: expects COUNT probes in MS to be within 20% of the budget.
within_budget() {
  local of_100=$(($2 * 100 * 1000 / $3 / SERVERS))
  expect_le "$1_of_100_servers_per_s" $of_100 $((BUDGET * 120))
  expect "$1: all five checkers probe" [ $of_100 -ge $((BUDGET * 80 + 1)) ]
}
for services in $(short_or_long "1 2" 1); do
  apply_services "$services" '[service.check]' 'type = "tcp"' 'port = 80' 'interval = "1s"' 'witnesses = 3'
  POLL=0.5 expect "both directors have all servers" wait_until 30 both all_in
  # The first probes are simultaneous. Checkers are staggered from the second interval on.
  sleep 1.5
  now_ms begun
  read -r probes_before questions_before < <(asked)
  sleep "$SPAN"
  now_ms now
  read -r probes questions < <(asked)
  within_budget "services_$services.probes" $((probes - probes_before)) $((now - begun))
  within_budget "services_$services.questions_for_port_80" $((questions - questions_before)) $((now - begun))
done
