#!/bin/bash
# A rolling deploy and its rollback cause no outage: flap damping never holds a server back if
# clients would be left with a dead server or the sorry server.
# lab: -- two deploys, each under a minute of traffic
. "$(dirname "$0")/../../lib.sh"

roll() {
  local server
  for server in r1 r2 r3; do
    crash-web $server
    sleep 2
    expect "$1: $server is out" not sends_to "$(holder)" $server
    expect "$1: the client is served" serves_client
    start-web $server
    sleep 3
  done
}
expect "the cluster serves" wait_until 20 serves
start probe on c probe http "http://$VIP/" --every 50 --for 60
roll deploy && roll rollback
end probe && collect probe
expect_le outage_ms "$(value outage_ms "$LINE")" 500
show_output on r1 lvs-agent explain http/r3
expect "the last server is not held back, since all have failed alike" grep -q "in rotation$" "$SCRATCH/last-output"

echo "== With a sorry server that does not answer"
expect "all servers are back" wait_until 70 serves
printf '[service.sorry_server]\naddress = "10.0.0.99"\n' | cat "$LVS_LAB_CLUSTER" - | show_output on d1 lvs-agent apply -
start probe on c probe http "http://$VIP/" --every 50 --for 60
roll deploy && roll rollback
end probe && collect probe
expect_le outage_ms_with_sorry_server "$(value outage_ms "$LINE")" 500
