#!/bin/bash
# Two containers with the compose example's settings, but without its data volume, serve from their
# files alone. Each is replaced in turn, and then both together.
# lab: --cluster none --alone --images --packages runc:runc,/usr/lib/python3/dist-packages/yaml:python3-yaml -- runc starts for every command
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/runc.sh"
. "$(dirname "$0")/../../lib/enrol.sh"

use_compose
sed 's/^weight = 1/agentless = true/' "$LVS_LAB_CLUSTER" >"$SCRATCH/cluster.toml"
direct_routing "$VIP"
give_files d1 d2
start_blank() {
  start_container "$1" "$LVS_LAB_BUNDLE" \
    'del(.binds[] | select(.source == "/var/lib/lvs-agent")) | .tmpfs += [["/var/lib/lvs-agent", "mode=700"]]'
}
can_fail_over() { [ "$(status_within "$1" '.cluster.quorum and (.vips[0].could_hold | length) == 1')" = true ]; }

start_blank d2
POLL=1 expect "a container that waits is healthy" wait_until 10 is_healthy d2
start_blank d1
POLL=1 expect "the pair serves" wait_until 20 serves_client
expect_ok "health" d2
id=$(status_within d2 .cluster.id)

start probe on c probe http "http://$VIP/" --every 50 --for 120
for host in d1 d2; do
  expect "$host stops" stop_container $host
  start_blank $host
  POLL=2 expect "$host returns" wait_until 30 can_fail_over $host
done
end probe && collect probe
expect_eq failed "$(value failed "$LINE")" 0
expect_eq "the cluster" "$(status_within d2 .cluster.id)" "$id"

both stop_container && both start_blank
POLL=1 expect "both return together" wait_until 20 serves_client
expect_ok "health afterwards" d2
