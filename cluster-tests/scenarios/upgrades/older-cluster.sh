#!/bin/bash
# A running cluster below the previous release's level is refused. With all agents stopped it loses
# nothing, although its real servers ran last, and the copies of its logs are a way back.
# lab: --cluster none --alone --released d68edf08 --real-servers 2 -- two builds in memory
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/lifecycle.sh"
OLD_PROGRAM=$LVS_LAB_RELEASED_d68edf08
. "$(dirname "$0")/../../lib/two-builds.sh"

hosts=(d1 r1 r2)
all() { local host && for host in "${hosts[@]}"; do "$1" "$host" "${@:2}" || return; done; }
is_at() { answers "$1" && [ "$(status "$1" '"\(.cluster.quorum) \(.cluster.level)"')" = "true $2" ]; }
has_three_voters() { [ "$(voters d1 | wc -w)" = 3 ]; }
in_maintenance() { status "$1" '[.nodes[] | select(.maintenance_since_unix_s) | .name] | join(" ")'; }

all install_on old && start-agent "${hosts[@]}"
wait_until 10 all answers || give_up "the old agents do not start"
token=$(on d1 lvs-agent init --level 3 --json | jq -r .token.token)
for host in r1 r2; do on $host lvs-agent join 10.0.0.11 --token "$token" >/dev/null || give_up "$host does not join"; done
head -n -5 "$CLUSTER_FILE" | on d1 lvs-agent apply - >/dev/null && wait_until 30 has_three_voters || give_up "no cluster"

echo "== Node by node"
before=$(pids "${hosts[@]}")
refused "a restart" "still at level 3.*install 0.6.0 on every node.*stop all agents" on d1 "${BUILD[new]}" restart
refused "a forced restart" "nothing was restarted.*still at level 3" on r1 "${BUILD[new]}" restart --force
expect_eq "the processes" "$(pids "${hosts[@]}")" "$before"

echo "== With all agents stopped"
stop-agent d1
expect "the real servers make a change without d1" show_output on r2 lvs-agent maintenance on --force
stop-agent r1 && stop-agent r2
all install_on new && start-agent "${hosts[@]}"
expect "all nodes are at level 6" wait_until 30 all is_at 6
expect_eq "the leader" "$(status r1 .cluster.leader)" d1
expect_eq "in maintenance, as d1 sees it" "$(in_maintenance d1)" r2
expect "a client is served" wait_until 20 serves_client
expect "the upgrade is finished" wait_until 10 show_output on d1 lvs-agent upgrade finish

echo "== And back"
all stop-agent && all on mv $DATA/raft.redb.before-upgrade $DATA/raft.redb || give_up "a copy is missing"
all install_on old && start-agent "${hosts[@]}"
expect "the old build runs the cluster at level 3" wait_until 30 all is_at 3
expect_eq "in maintenance then" "$(in_maintenance r1)" r2
expect "a client is served then" wait_until 20 serves_client
