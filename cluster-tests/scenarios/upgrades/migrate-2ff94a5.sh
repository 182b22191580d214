#!/bin/bash
# A cluster of commit 2ff94a5 is stopped and started with this build: members, keys, tokens and
# rules stay, and leave restores the sysctls.
# lab: --cluster none --alone --released 2ff94a5
. "$(dirname "$0")/../lib.sh"

root=$(readlink -f "$(dirname "$0")/../../..")
hosts=(d1 d2 r1 r2 r3)
data=/var/lib/lvs-agent

sysctls() { on "$1" sysctl -e net.ipv4.conf.{all,lo}.arp_{ignore,announce} net.ipv4.vs.{expire_nodest_conn,conn_reuse_mode} | tr '\n' ' '; }
state() {
  status d1 '(.cluster | [.id, .revision, .security.authority, .security.key] | @tsv), (.nodes[] | [.name, .address, .roles[]] | @tsv)'
  on d1 lvs-agent token list --json | jq -c '.[] | [.id, .roles, .uses_left, .expires_unix_s]'
  on d1 lvs-agent identity list --json | jq -c '.[] | [.name, .access, .certificate]'
}
all_reachable() { [ "$(status d1 '.cluster.quorum and all(.nodes[]; .reachable)')" = true ]; }

on r3 sysctl -qw net.ipv4.conf.lo.arp_announce=1
declare -A original
for host in d2 r2 r3; do original[$host]=$(sysctls $host); done

# The lab starts the program at this path.
agent=$(readlink -f "$(command -v lvs-agent)")
mv "$agent" "$agent.new" && cp "$LVS_LAB_RELEASED_2ff94a5" "$agent" || give_up "the released binary cannot be put in place"
form-cluster "$root/cluster-tests/cluster.toml" || give_up "no cluster"
expect_eq "the version of the cluster" "$(status d1 '[.nodes[].version] | unique | join(" ")')" 0.1.0
spare_token=$(token d1 --roles real-server --uses 2)
on d1 lvs-agent identity create monitor -o - >/dev/null
before=$(state)
for host in d2 r2 r3; do expect "the agent has changed sysctls on $host" [ "$(sysctls $host)" != "${original[$host]}" ]; done
for host in "${hosts[@]}"; do stop-agent "$host"; done
mv "$agent.new" "$agent"

expect "withdraw works on r2 before the new agent has run" on r2 lvs-agent withdraw
expect_eq "the sysctls of r2" "$(sysctls r2)" "${original[r2]}"
expect "the VIP is off lo of r2" not vip_on_lo r2

start-agent "${hosts[@]}"
expect "all members are back" wait_until 30 all_reachable
expect "the cluster serves" wait_until 30 serves
expect "a client is served" wait_until 5 serves_client
expect_eq "members, keys, tokens and identities" "$(state)" "$before"
expect "the cluster file plans no change" on d1 lvs-agent plan --exit-code "$root/cluster-tests/cluster.toml"
for host in "${hosts[@]}"; do expect "$host keeps the old log" on "$host" test -s $data/raft.redb.format-3; done

expect "r3 leaves" on r3 lvs-agent leave
expect "the VIP is off lo of r3" wait_until 5 not vip_on_lo r3
expect_eq "the sysctls of r3" "$(sysctls r3)" "${original[r3]}"
expect_eq "logs and sysctl records left on r3" "$(on r3 ls $data | grep -E 'raft|former')" ""
expect "r3 joins again with a token of the old version" on r3 lvs-agent join 10.0.0.11 --token "$spare_token"
expect "all members are reachable" wait_until 30 all_reachable
expect "d2 leaves" on d2 lvs-agent leave
expect_eq "the sysctls of d2" "$(sysctls d2)" "${original[d2]}"
