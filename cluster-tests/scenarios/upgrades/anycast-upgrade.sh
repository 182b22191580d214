#!/bin/bash
# dpkg upgrades two anycast directors in turn. Each withdraws before its agent stops, no request
# fails and no connection is reset. The agent runs in its unit's sandbox.
# lab: --cluster none --memory 2048 --timeout 600 --packages bird:bird2,strip:binutils -- two hosts with systemd get two packages each
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/systemd.sh"
. "$(dirname "$0")/../../lib/package.sh"
DIRECTORS="d1 d2"
. "$(dirname "$0")/../../lib/bgp.sh"

build_package new "$project" "$agent"
bgp_network
for host in $DIRECTORS; do
  start_daemon "$host"
  on "$host" cat /etc/lvs-agent/agent.toml >"$SCRATCH/$host.toml"
  boot_debian "$host" && install_package "$host" new || give_up "the package is not installed on $host"
  inside "$host" sh -c 'cat >/etc/lvs-agent/agent.toml && systemctl start lvs-agent' <"$SCRATCH/$host.toml"
done
debian d1 lvs-agent init >/dev/null && TOKEN=$(debian d1 lvs-agent token create --json --uses 16 --roles director,real-server,witness | jq -r .token)
debian d2 lvs-agent join 10.0.0.11 --token "$TOKEN" >/dev/null || give_up "d2 does not join"
for host in $SERVERS; do join_node "$host" || give_up "$host does not join"; done
{ bgp_group anycast "$VIP" && bgp_service http 'port = 80'; } | show_output debian d1 lvs-agent apply - || give_up "the configuration is refused"
expect_routes "all announce" 20 "$DIRECTORS"

load 1000
for host in $DIRECTORS; do
  guard=$(property "$host" MainPID)
  expect "$host takes the package" install_package "$host" new
  expect "$host has a new guard" not [ "$(property "$host" MainPID)" = "$guard" ]
  expect "$host withdrew first" inside "$host" grep -qE 'BGP route changed.*withdrawn.*its agent is stopping' /run/lvs/log
  expect_routes "$host announces again when dpkg returns" 1 "$DIRECTORS"
done
unharmed "upgrades"
