#!/bin/bash
# A director that fails to forward while its servers are healthy loses the VIP within 5 s; if both
# directors fail alike, the VIP stays and status is critical.
# lab: --both-kernels --packages nft:nftables --timeout 900 -- eleven faults, and waits to see that the VIP does not bounce
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/vip-probe.sh"

V6=2001:db8::100
cleared() { [ "$(less_fit r1)" = "" ]; }
# fault NAME HOOK RULE: breaks the holder, which must lose the VIP. Sets $first and $second.
fault() {
  first=$(holder) && second=$(other "$first")
  firewall "$first" "$2" "$3"
  expect "$1: the VIP moves to $second" wait_until 10 holds "$second"
  expect_le "$1_moved_ms" "$WAITED" 5000
  expect "$1: the client is served" wait_until 2 serves_client
  expect "$1: $first stays visible" wait_until 2 has r1 "warning director_suspected $first"
}
# repair: a switchover tests the repaired director, and clears the suspicion.
repair() {
  no_firewall d1 d2
  on "$second" lvs-agent switchover web --to "$first" >/dev/null
  expect "$first is cleared" wait_until 10 cleared
  # A broken director would lose it again within this time.
  sleep 5
  expect "$first keeps the VIP" holds "$first"
  # After a switchover to a less fit director, the former holder leaves it the VIP for a minute. A
  # restart ends that.
  stop-agent "$second" && start-agent "$second" && sleep 7
}

for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
first=$(holder) && second=$(other "$first")
apply < <(
  group "\"$VIP\", \"$V6\"" "prefer = [\"$first\"]" 'preempt = true' 'preempt_delay = "5s"'
  service v4 "addresses = [\"$VIP\"]" 'port = 80' "$HTTP"
  PREFIX=2001:db8::2 service v6 "addresses = [\"$V6\"]" 'port = 80' 'check = { type = "tcp" }'
)
expect "both families pass" wait_until 10 probes_are "passing passing"
expect_eq "probers" "$(status r1 '[.services[].vip_probe.probers[]] | join(" ")')" "$second $second"
expect_eq "connections that the standby scheduled itself" "$(on "$second" ipvsadm -Ln --stats | awk '$1 == "TCP" { n += $3 } END { print n }')" 0
on "$second" nft list table ip6 lvs-agent-probe >"$SCRATCH/table.nft"
on "$second" nft delete table ip6 lvs-agent-probe
expect "a deleted bypass comes back" wait_until 2 eval "on $second nft list tables | grep -q 'ip6 lvs-agent-probe'"
expect "nft can load its own listing of it" on "$second" nft -c -f "$SCRATCH/table.nft"

fault input input "ip daddr $VIP drop"
sleep 11
expect "the preferred director does not take it back" holds "$second"
on "$second" lvs-agent switchover web --to "$first" >/dev/null
expect "a switchover to the broken director is undone" wait_until 8 holds "$second"
expect "it may be tested again 5 s later" wait_until 8 fitness_is r1 "$first 300 service v4 fails through this director"
repair

# With direct routing, conntrack sees one direction only. A bare connect would still succeed.
fault ipv6_after_syn input "ip6 daddr $V6 tcp flags != syn drop"
repair

# Neither open connections nor the clients of the other family excuse the probe.
start open on c probe tcp "$VIP:80" --connections 3 --every 100 --timeout 3000 --for 60
sleep 1
fault new_clients input "ip daddr $VIP tcp flags == syn drop"
end open
repair
start client on c probe http "http://$VIP/" --every 100 --for 60
fault ipv6_with_discovery input "ip6 daddr { $V6, ff02::1:ff00:100 } drop"
end client
repair

apply < <(group "\"$VIP\"" && service http 'port = 80' "$HTTP")
expect "it passes" wait_until 10 probes_are passing
first=$(holder) && second=$(other "$first")
start watch watch-holders --every 50 --no-arp --for 120
both firewall input "ip daddr $VIP drop"
expect "both fail: critical" wait_until 10 eval "has r1 'critical vip_probe_failed $first' || holds $second"
expect_le critical_ms "$WAITED" 5000
expect "the second director fails too" wait_until 10 has r1 "critical vip_probe_failed $second"
refused "verify" "$second: service http fails through its VIP" on r2 lvs-agent verify
sleep 10
expect "it is still critical" has d1 "critical vip_probe_failed $second"
expect "$second holds" holds "$second"
end watch && collect watch
expect_le changes_of_holder "$(value changes "$LINE")" 2 # one move: off, then on
no_firewall "$second"
expect "a repair ends it" wait_until 3 probes_are passing
repair

apply < <(group "\"$VIP\"" && service nat 'port = 80' 'forward = "nat"' "$HTTP")
expect "NAT passes" wait_until 10 probes_are passing
fault nat_forward forward drop
repair

# A fault that is older than the service.
first=$(holder) && second=$(other "$first")
firewall "$first" input "ip daddr $VIP tcp dport 7 drop"
apply < <(group "\"$VIP\"" && service echo 'port = 7')
expect "a service that never passed moves the VIP" wait_until 10 holds "$second"
expect "and passes there" wait_until 3 probes_are passing
repair

for server in r1 r2 r3; do crash-web $server; done
expect "dead servers without a check are critical" wait_until 5 has r1 "critical vip_probe_failed null"
refused "verify" "service echo: fails through its VIP, and so do its servers" on d1 lvs-agent verify
expect "but move nothing" holds "$first"
for server in r1 r2 r3; do start-web $server; done

apply < <(group "\"$VIP\"" && service marked 'mark = 1' 'check = { type = "http", port = 80, path = "/" }')
expect "a missing mark rule is reported" wait_until 10 problem r1 'no firewall rule sets the mark 1'
refused "verify" "service marked fails through its VIP" on d1 lvs-agent verify
both firewall prerouting "ip daddr $VIP tcp dport 80 meta mark set 1"
expect "the mark service passes with its rule" wait_until 5 show_output on d1 lvs-agent verify
no_firewall d1 d2

apply < <(group "\"$VIP\"" && service off 'port = 80' 'vip_probe = false' "$HTTP")
expect "it can be turned off" wait_until 5 probes_are unprobed
sleep 2
expect_eq "connections to it" "$(on "$first" ipvsadm -Ln --stats | awk '$1 == "TCP" { print $3 }')" 0
for server in r1 r2 r3; do crash-web $server; done
wait_until 5 eval '[ "$(status d1 "any(.services[0].servers[]; .verdict == \"up\")")" = false ]'
refused "verify" "service off: no healthy server accepts" on d1 lvs-agent verify
for server in r1 r2 r3; do start-web $server; done

apply < <(group "\"$VIP\"" '[vip.vrrp]' 'vrid = 5' 'interval = "200ms"' && service http 'port = 80' "$HTTP")
sleep 3
expect "VRRP passes" wait_until 15 probes_are passing
fault vrrp input "ip daddr $VIP drop"
stop-agent "$first"
expect_eq "tables of probes after a stop" "$(on "$first" nft list tables | grep -c lvs-agent-probe)" 0
