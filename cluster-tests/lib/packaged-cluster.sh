# Sourced after lib/package.sh: a cluster of three packaged nodes, for upgrade tests.
# shellcheck shell=bash

nodes=(r1 d2 d1) config=/etc/lvs-agent/agent.toml

running() { debian "$1" lvs-agent status --json | jq -r '"\(.version) \(.guard_version)"'; }
in_service() { held && both sends_to r1; }

# configure_node HOST: also saves its agent.toml as $SCRATCH/HOST.toml.
configure_node() {
  local host=$1 role
  role=director && [ "$host" != r1 ] || role=real-server
  show_output debian "$host" lvs-agent configure --node "$host" --roles $role || give_up "$host is not configured"
  on "$host" cat $config >"$SCRATCH/$host.toml"
}

form_packaged_cluster() {
  local host token
  debian d1 lvs-agent init >/dev/null && token=$(debian d1 lvs-agent token create --json --uses 16 --roles director,real-server,witness | jq -r .token)
  for host in d2 r1; do stagger $host && show_output debian $host lvs-agent join 10.0.0.11 --token "$token" || give_up "$host does not join"; done
  sed '/^name = "r2"/,$d' "$LVS_LAB_CLUSTER" | sed '$d' | show_output debian d1 lvs-agent apply - || give_up "the configuration is refused"
  expect "the cluster serves" wait_until 30 in_service
}

# expect_switched HOST PACKAGE: the host runs ${VERSION[PACKAGE]} with its saved agent.toml.
expect_switched() {
  expect_eq "worker and guard of $1" "$(running "$1")" "${VERSION[$2]} ${VERSION[$2]}"
  expect "agent.toml of $1 is unchanged" on "$1" cmp -s - $config <"$SCRATCH/$1.toml"
}
