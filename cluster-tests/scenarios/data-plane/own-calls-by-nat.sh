#!/bin/bash
# A director's calls through NAT succeed at once, also from the ports of its recent health probes.
# lab: --cluster none --real-servers 1
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"

group "$VIP" >"$SCRATCH/cluster.toml"
form-cluster "$SCRATCH/cluster.toml" || give_up "no cluster"
both on sysctl -qw net.ipv4.ip_local_port_range="20000 20299"
applied nat < <(
  group "$VIP" && service http "addresses = [\"$VIP\"]" 'port = 80' 'forward = "nat"' 'check = { type = "tcp", interval = "250ms" }' && server r1
)
sleep 6
standby=$(other "$(holder)")
expect_ge probes_in_time_wait "$(on "$standby" ss -Htn state time-wait dst "$(address r1):80" | wc -l)" 10
start calls on "$standby" probe http "http://$VIP/" --every 5 --for 0.4 --timeout 300 && collect calls
expect_eq "failed calls" "$(value failed "$LINE")" 0
