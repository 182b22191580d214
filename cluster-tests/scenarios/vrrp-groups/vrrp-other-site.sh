#!/bin/bash
# Another site's keepalived with the same id, a higher priority and other addresses neither takes the
# VIP down nor appears as its holder. A unicast MASTER that gets a new address leaves one holder.
# lab: --ci --cluster none --real-servers 1
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"
. "$(dirname "$0")/../../lib/pair.sh"

for host in d1 d2; do own_web $host; done
form_pair < <(guide_file)
active=$(holder) standby=$(other "$active")
traffic 60
foreign_router_start 51 'version 3' 'priority 200'
wait_until 10 foreign_router_is_master || give_up "the other router does not start"
sleep 4
undisturbed
expect "status names the clash" problem "$active" 'none of its addresses'
expect_eq "holder in the standby's status" "$(status "$standby" '.vips[0].holder')" "$active"
stop-agent "$active"
expect "the standby takes over beside the other router" wait_until 2 holds "$standby"
start-agent "$active" && foreign_router_stop

{ guide_file && echo 'peers = ["10.0.0.11", "10.0.0.12"]'; } | show_output on "$standby" lvs-agent apply -
sleep 5
active=$(holder) standby=$(other "$active")
on "$active" sh -c "ip addr del $(address "$active")/24 dev eth0 && ip addr add 10.0.0.77/24 dev eth0"
sleep 10
expect "after the change of address, only the other node has the VIP" holds "$standby"
expect "clients are served" serves_client
show_output on "$active" lvs-agent status
expect "the cut-off node does not claim that the VIP is down" not grep 'is down' "$SCRATCH/last-output"
