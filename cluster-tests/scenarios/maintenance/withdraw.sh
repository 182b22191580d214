#!/bin/bash
# `withdraw` takes a real server or the holder out of service under traffic and restores its kernel
# state. The node serves again after a restart. `withdraw` also cleans up after a crashed agent.
# lab: --cluster none --both-kernels -- agents stop and start one by one
. "$(dirname "$0")/../../lib.sh"

sysctls() { on "$1" sysctl net.ipv4.conf.{all,lo}.{arp_ignore,arp_announce} net.ipv4.vs.{expire_nodest_conn,conn_reuse_mode} 2>/dev/null | tr '\n' ' '; }
services() { on "$1" ipvsadm -Sn; }
no_services() { [ -z "$(services "$1")" ]; }
# is_withdrawn HOST AT: true if AT's status shows HOST as withdrawn.
is_withdrawn() { [ "$(status "$2" ".nodes[] | select(.name == \"$1\") | .withdrawn")" = true ]; }
reports_withdrawn() { problem "$1" "^on $1: withdrawn: .systemctl restart lvs-agent"; }
back() { [ "$(status "$1" '[.nodes[] | select(.reachable)] | length')" = 5 ] && [ "$(status "$1" .cluster.quorum)" = true ]; }
restart() { stop-agent "$1" && start-agent "$1" && wait_until 10 back "$1"; }

on d1 sysctl -qw net.ipv4.vs.conn_reuse_mode=0
on r3 sysctl -qw net.ipv4.conf.lo.arp_announce=1
declare -A BEFORE
for host in d1 d2 r1 r3; do BEFORE[$host]=$(sysctls $host); done
start-agent r3
expect "before there is a cluster" wait_until 10 answers r3
expect "a node in no cluster has nothing to withdraw" show_output on r3 lvs-agent withdraw
expect "it reports it" grep -q 'nothing to withdraw: this node is not in a cluster' "$SCRATCH/last-output"
stop-agent r3
form-cluster "$(dirname "$0")/../../cluster.toml" || give_up "no cluster"
expect "the VIP is on lo of r3" vip_on_lo r3

start probe on c probe http "http://$VIP/" --every 10 --for 60 --log "$LVS_LAB_LOG/probe.log"
start watch watch-holders --every 20 --arp-every 500 --for 60
sleep 1
expect "r3 is withdrawn" show_output on r3 lvs-agent withdraw
expect "the VIP is off lo of r3" not vip_on_lo r3
expect_eq "r3's sysctls" "$(sysctls r3)" "${BEFORE[r3]}"
expect "no director sends to r3" not both sends_to r3
expect "d1 knows it as withdrawn" is_withdrawn r3 d1
expect "r3 reports how to rejoin" reports_withdrawn r3
expect_eq "r3 is reachable" "$(unreachable_nodes d1)" ""
expect "once more changes nothing" show_output on r3 lvs-agent withdraw --json
expect_eq changes "$(jq .changes "$SCRATCH/last-output")" 0

director=$(holder)
figure holder "$director"
voters=$(status r1 '.cluster.voters | join(" ")')
expect "the holder is withdrawn" show_output on "$director" lvs-agent withdraw
expect "the other director holds the VIP" holds "$(other "$director")"
expect "its table is empty" no_services "$director"
expect_eq "its sysctls" "$(sysctls "$director")" "${BEFORE[$director]}"
expect_eq "the voters" "$(status r1 '.cluster.voters | join(" ")')" "$voters"
expect "r1 knows it as withdrawn" is_withdrawn "$director" r1
# A worker restart does not put the node back in service.
kill -9 "$(agent-pids "$director" | sed -n 's/^worker //p')"
expect "another worker answers" wait_until 10 reports_withdrawn "$director"
expect "and is a member" wait_until 10 back "$director"
sleep 2
expect "it is still withdrawn" is_withdrawn "$director" r1
expect "its table is still empty" no_services "$director"
expect "the other director still holds the VIP" holds "$(other "$director")"

for host in r3 "$director"; do expect "$host is back" restart "$host"; done
expect "both serve again" wait_until 15 serves
expect "the VIP is on lo of r3 again" vip_on_lo r3
expect "r3 is no longer withdrawn" not is_withdrawn r3 d1
undisturbed_but_once() {
  end probe watch || return 1
  collect probe
  expect_eq failed "$(value failed "$LINE")" 0
  grep -v " ok" "$LVS_LAB_LOG/probe.log" | head -n 10
  collect watch
  # A handover is two changes: both directors have the VIP, then only the new one.
  expect_eq "changes of holder" "$(value changes "$LINE")" 2
  expect_eq "most MACs that answer ARP" "$(value arp_macs_max "$LINE")" 1
}
expect "requests and watch ran to the end" undisturbed_but_once

# `withdraw` works without a quorum.
stop-agent d1 && stop-agent d2 && stop-agent r3
no_quorum() { [ "$(status r1 .cluster.quorum)" = false ]; }
expect "there is no quorum" wait_until 20 no_quorum
expect "r1 is withdrawn without a quorum" show_output on r1 lvs-agent withdraw
expect "the VIP is off lo of r1" not vip_on_lo r1
expect_eq "r1's sysctls" "$(sysctls r1)" "${BEFORE[r1]}"

# If the agent has crashed or stopped, the command cleans up by itself.
expect "the VIP is on lo of r3, whose agent is stopped" vip_on_lo r3
expect "r3 is cleaned up" show_output on r3 lvs-agent withdraw --json
expect_eq "an agent runs on r3" "$(jq .agent_runs "$SCRATCH/last-output")" false
expect "the VIP is off lo of r3" not vip_on_lo r3
expect_eq "r3's sysctls" "$(sysctls r3)" "${BEFORE[r3]}"
start-agent d1 d2 r3
expect "there is a quorum again" wait_until 20 back d2
holder_there() { held; }
expect "a director holds the VIP" wait_until 10 holder_there
director=$(holder)
# A dead guard's address expires within a second. The command runs before that.
agent-pids "$director" | sed 's/.* //' | xargs kill -9
expect "the crashed holder is cleaned up" show_output on "$director" lvs-agent withdraw
expect "its VIP is gone" not holds "$director"
expect "its table is empty" no_services "$director"
expect_eq "its sysctls" "$(sysctls "$director")" "${BEFORE[$director]}"
expect "a second run changes nothing" show_output on "$director" lvs-agent withdraw
expect "it reports it" grep -q 'nothing to withdraw' "$SCRATCH/last-output"
start-agent "$director"
expect "it serves again" wait_until 20 both sends_to r3
