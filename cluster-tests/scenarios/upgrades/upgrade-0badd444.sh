#!/bin/bash
# A cluster of the real 0badd444 binary is upgraded node by node under DR and NAT traffic, goes
# back, and is finished: no request fails, with either build as leader.
# lab: --cluster none --alone --released 0badd444 --timeout 1500 --packages nft:nftables -- twenty restarts, and twice 600 log entries so that snapshots are sent
. "$(dirname "$0")/../lib.sh"
. "$(dirname "$0")/../lib/lifecycle.sh"
. "$(dirname "$0")/../lib/nat.sh"

# The lab starts the program at this path. Each host has its own /run/lvs-agent, so a link there
# chooses its build.
agent=$(readlink -f "$(command -v lvs-agent)")
declare -A BUILD=([old]=$agent.old [new]=$agent.new) RUNS=()
mv "$agent" "${BUILD[new]}" && cp "$LVS_LAB_RELEASED_0badd444" "${BUILD[old]}" && ln -s /run/lvs-agent/program "$agent" ||
  give_up "the released binary cannot be put in place"
mkdir -p /run/lvs-agent && ln -s "${BUILD[new]}" /run/lvs-agent/program
hosts=(r1 r2 r3 d1 d2)
install_on() { RUNS[$1]=$2 && on "$1" ln -sfn "${BUILD[$2]}" /run/lvs-agent/program; }
for host in "${hosts[@]}"; do install_on "$host" old; done
form-cluster "$CLUSTER_FILE" || give_up "no cluster"
expect_eq "the versions at first" "$(status d1 '[.nodes[].version] | unique | join(" ")')" 0.1.0

# A NAT service on a VIP of its own: its servers cannot route responses to a VIP that they have on
# lo.
NAT_URL=http://10.0.0.101:8080/
{
  cat "$CLUSTER_FILE"
  printf '[[vip]]\nname = "www"\ninterface = "eth0"\naddresses = ["10.0.0.101"]\n'
  printf '[[service]]\nname = "nat"\nvip = "www"\nport = 8080\nscheduler = "rr"\nforward = "nat"\ncheck = { type = "tcp" }\n'
  for n in 1 2 3; do printf '[[service.server]]\nname = "r%d"\naddress = "10.0.0.2%d"\nport = 80\n' $n $n; done
} >"$SCRATCH/cluster.toml"
CLUSTER_FILE=$SCRATCH/cluster.toml
nat_applied "$CLUSTER_FILE" || give_up "no NAT service"
by_source_port() { return_path "$1" | grep -q "tcp sport 80"; }
expect "the old build routes by source port" by_source_port r3

is_back() { [ "$(status "$1" '.cluster.quorum and all(.nodes[]; .reachable) and all(.vips[]; (.could_hold | length) == 1 and .less_fit == [])')" = true ]; }
restart() { stop-agent "$1" && start-agent "$1" && wait_until 30 is_back "$1"; }
switch() { # BUILD HOST…
  local host
  for host in "${@:2}"; do
    install_on "$host" "$1"
    expect "$host runs the $1 build and is back" restart "$host"
  done
}
leads() { [ "${RUNS[$(status d1 .cluster.leader)]:-}" = "$1" ]; }
lead_by() { # BUILD: restarts leaders until one of that build leads
  local tries
  for ((tries = 0; tries < 8; tries++)); do leads "$1" && return || restart "$(status d1 .cluster.leader)"; done
  return 1
}
# snapshot_to HOST WEIGHT: the host misses more entries than the leader keeps.
snapshot_to() {
  local leader revision n
  leader=$(status d1 .cluster.leader)
  stop-agent "$1"
  with_weight "$2" | on d1 "${BUILD[old]}" apply - >/dev/null
  on d1 bash -c 'for ((n = 0; n < 620; n++)); do echo "url = http://agent/v1/tokens/0123456789abcdef"; done |
    curl -s --unix-socket /run/lvs-agent/agent.sock -X DELETE -K - >/dev/null'
  revision=$(status d1 .cluster.revision)
  # The leader must have given up any request with that entry, and have purged its log.
  sleep 2
  mark
  start-agent "$1"
  expect "$1 (${RUNS[$1]}) catches up with $leader (${RUNS[$leader]})" wait_until 30 have_revision "$revision" "$1"
  expect_eq "the leader meanwhile" "$(status d1 .cluster.leader)" "$leader"
  # Events come from applied entries, so a node that got a snapshot has none for this revision.
  expect "it did so by a snapshot" not on "$1" grep -qs "revision $revision\"" $DATA/events.jsonl
  expect "which other nodes did not" on d1 grep -qs "revision $revision\"" $DATA/events.jsonl
  wait_until 30 is_back "$1"
}
new_key() { { cat "$CLUSTER_FILE" && printf '[nodes]\nremove_servers_after = "1h"\n'; } | on "$1" lvs-agent "$2" -; }

start probe on c probe http "http://$VIP/" --every 10 --for 3000 --log "$LVS_LAB_LOG/probe.log"
start nat on c probe http "$NAT_URL" --every 20 --for 3000 --log "$LVS_LAB_LOG/nat.log"
switch new r3
expect "the new build has removed that rule" wait_until 5 not by_source_port r3
expect "an old build leads" leads old
snapshot_to r3 2
switch new d1
refused "a newer key" 'remove_servers_after.*upgrade finish' new_key d1 apply
refused "a plan with it" 'remove_servers_after.*upgrade finish' new_key d1 plan
refused "the history" 'history needs cluster level 3.*upgrade finish' on d1 lvs-agent history
refused "a rollback" 'history needs cluster level 3' on d1 lvs-agent rollback
refused "a deadline" 'confirm-within needs cluster level 3' on d1 lvs-agent apply --confirm-within 1m "$CLUSTER_FILE"
refused "a verified change" 'verify needs cluster level 3' on d1 lvs-agent apply --verify "$CLUSTER_FILE"
on d1 lvs-agent export >"$SCRATCH/current.toml"
expect "--wait works with old nodes" show_output on d1 lvs-agent apply --wait "$SCRATCH/current.toml"
refused "the finish" 'd2 runs version 0.1.0' on d1 lvs-agent upgrade finish
expect "upgrade status works" show_output on d1 lvs-agent upgrade status
expect_eq "the nodes that block the finish" "$(on d1 lvs-agent upgrade status --json | jq -r '[.nodes[] | select(.blocks) | .name] | join(" ")')" "d2 r1 r2"
switch new d2 r1
expect "a new build leads" lead_by new
snapshot_to r2 3
switch new r2
expect "a new build's backup at level 1" show_output on d1 lvs-agent backup /tmp/level-1.backup

switch old "${hosts[@]}"
expect "the old builds change the configuration" apply_weight d1 4
switch new "${hosts[@]}"
expect "the upgrade is finished" show_output on d1 lvs-agent upgrade finish
expect "the newer key is accepted" show_output new_key d2 apply
expect "the first recorded change can be undone" show_output on d1 lvs-agent rollback --wait
expect "all nodes have the same state" wait_until 20 agree d1 5
level=6
expect_eq "the level on r1" "$(status r1 .cluster.level)" "$level"
expect "a node restarts at the new level" restart r1
expect "the probe ran to the end" end probe
collect probe
expect_eq failed "$(value failed "$LINE")" 0
figure requests "$(value sent "$LINE")"
expect "the NAT probe ran to the end" end nat
collect nat
expect_eq "failed requests through NAT" "$(value failed "$LINE")" 0
figure requests_nat "$(value sent "$LINE")"
grep -v " ok" "$LVS_LAB_LOG"/{probe,nat}.log | head -n 10
expect "no Raft stopped and no worker panicked" not grep -lE "raft stopped|panicked at" "$LVS_LAB_LOG"/*.agent.log

# Each level adds one to the versions of the log and the protocol.
stop-agent r3 && install_on r3 old && start-agent r3
expect "the old build refuses the finished cluster's log" wait_until 10 problem r3 "has format $((14 + level))"
stop-agent r3 && on r3 sh -c "rm -rf $DATA/*" && start-agent r3 && wait_until 10 answers r3
refused "a join of the old build" "protocol version $((18 + level))" on r3 lvs-agent join "$(address d1)" --token "$(token d1 --roles real-server)"
