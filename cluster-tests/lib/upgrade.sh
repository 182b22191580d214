# Library for upgrading a released cluster under anycast and NAT traffic. Source it after lib.sh, with
# that release's binary in $OLD_PROGRAM and its version in $OLD_VERSION. It forms the old cluster from
# $SCRATCH/cluster.toml.
# shellcheck shell=bash
. "$(dirname "${BASH_SOURCE[0]}")/lifecycle.sh"
. "$(dirname "${BASH_SOURCE[0]}")/nat.sh"
DIRECTORS="d1 d2"
. "$(dirname "${BASH_SOURCE[0]}")/bgp.sh"
. "$(dirname "${BASH_SOURCE[0]}")/two-builds.sh"

for host in $DIRECTORS $SERVERS; do install_on "$host" old; done

bgp_network
bgp_cluster d1 d2
on d1 lvs-agent node label r1 r2 r3 role=web >/dev/null || give_up "the servers get no label"
apply <<END
$(bgp_group anycast "$VIP")

[[vip]]
name = "www"
interface = "eth0"
addresses = ["10.0.0.101"]

[defaults]
check = "root"

[check.root]
type = "http"

[[pool]]
name = "labelled"
select = { role = "web" }

[[pool]]
name = "listed"
port = 80
forward = "nat"
server = [{ name = "r1", address = "10.0.0.21" }, { name = "r2", address = "10.0.0.22" }]

[[service]]
name = "http"
vip = "web"
port = 80
pool = "labelled"

[[service]]
name = "nat"
vip = "www"
port = 8080
pool = "listed"
END

is_back() {
  [ "$(status "$1" '.cluster.quorum and all(.nodes[]; .reachable) and all(.services[].servers[]; .state == "in")
    and all(.vips[]; .less_fit == [] and (.holders + .could_hold | unique | length) == 2)')" = true ] && routed_to "$DIRECTORS"
}
switch() { # BUILD HOST…
  local host
  for host in "${@:2}"; do
    install_on "$host" "$1" && stop-agent "$host" && start-agent "$host"
    POLL=0.5 wait_until 30 is_back "$host" || { show_output on "$host" lvs-agent status; give_up "$host is not back with the $1 build"; }
  done
}
max_level() { "${BUILD[$1]}" version --json | jq .max_level; }
all_run() { expect_eq "the versions" "$(status d1 '[.nodes[].version] | unique | join(" ")')" "$1"; }
nat_holder() { status r1 '.vips[] | select(.name == "www") | .holders[0]'; }
# history HOST: the revisions with their changes, and the deadline. Sentences may be reworded.
history() { on "$1" lvs-agent history --diff --json | jq -c '[.confirm_by_unix_s, (.revisions[] | [.revision, .unix_s, .author, .node, .message, .source, (.changes | length)])]'; }
configuration() { on "$1" lvs-agent export | grep -v '^#'; }
reweight() { show_output on "$1" lvs-agent pool set labelled weight="$2" --message "weight $2" "${@:3}"; }
weights() { on "$1" ipvsadm -Ln -t "$VIP:80" | awk '$2 ~ /^10/ { print $4 }' | xargs; }
has_weight() { [ "$(weights "$1")" = "$2 $2 $2" ]; }
expect_weight() { expect "the selected servers have the weight $1 on both directors" wait_until 5 both has_weight "$1"; }

# Starts the traffic, and upgrades and downgrades every node.
upgrade_and_go_back() {
  POLL=0.5 wait_until 30 is_back d1 && wait_until 5 all_in || give_up "the old cluster does not serve"
  all_run "$OLD_VERSION"
  first_export=$(configuration d1) first_revision=$(status d1 .cluster.revision)
  expect "the old build makes a change that needs confirmation" reweight d1 2 --confirm-within 10m
  old_history=$(history d1)
  start anycast far_probe http "http://$VIP/" --every 50 --log "$LVS_LAB_LOG/anycast.log"
  start nat far_probe http http://10.0.0.101:8080/ --every 50 --log "$LVS_LAB_LOG/nat.log"

  echo "== Upgrade"
  active=$(nat_holder) && standby=$(other "$active")
  switch new r3 "$standby"
  expect_eq "the history on the new director" "$(history "$standby")" "$old_history"
  expect "the new director confirms the change" show_output on "$standby" lvs-agent confirm
  expect "the old director changes the mixed cluster" reweight "$active" 3
  expect_weight 3
  switch new r1 r2 "$active"
  all_run "$("${BUILD[new]}" version --json | jq -r .version)"
  expect "the new build rolls back the old build's change" show_output on d1 lvs-agent rollback
  expect_weight 2
  expect "the new build makes a change" reweight d2 4
  expect_weight 4
  # Only the node that made a change is sure to report it at once. Others update their kernel first.
  new_history=$(history d2)

  echo "== Downgrade"
  active=$(nat_holder)
  switch old r3 "$(other "$active")" r1 r2 "$active"
  all_run "$OLD_VERSION"
  expect_eq "the history after the downgrade" "$(history d1)" "$new_history"
  expect "the old build rolls back across the changes of both" show_output on d1 lvs-agent rollback "$first_revision"
  expect_weight 1
  expect "all nodes have the same state" wait_until 20 agree d1 5
  expect "the configuration is the first one again" [ "$(configuration d2)" = "$first_export" ]
}

upgrade_for_good() {
  echo "== Second upgrade"
  active=$(nat_holder)
  switch new r3 r2 r1 "$(other "$active")"
  refused "finishing beside an old node" "$active" on "$(other "$active")" lvs-agent upgrade finish
  switch new "$active"
}

finish_upgrade() {
  echo "== Finish"
  expect "the upgrade is finished" show_output on d1 lvs-agent upgrade finish
  expect "all nodes have the same state" wait_until 20 agree d1 5
  expect_eq "the level, and the leader's kind" "$(status r3 '"\(.cluster.level) \(.cluster.leader[:1])"')" "$(max_level new) d"
  expect "the configuration can be changed" reweight d2 5
  expect_weight 5
}

expect_no_failed_request() {
  expect "the requests ran to the end" end anycast nat
  for name in anycast nat; do
    collect $name
    expect_eq "$name: failed requests" "$(value failed "$LINE")" 0
    expect_ge "requests.$name" "$(value sent "$LINE")" 100
    grep -v " ok" "$LVS_LAB_LOG/$name.log" | head -n 5
  done
}
