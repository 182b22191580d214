#!/bin/bash
# A clone does not displace its original, even if it starts while the original is off. All nodes can
# change address at once, and two can swap addresses.
# lab: --cluster none --timeout 600 -- clones and renumbered nodes retry every few seconds
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/lifecycle.sh"

sed '/^\[\[service\]\]/,$d' "$CLUSTER_FILE" >"$SCRATCH/vips.toml"
form-cluster --hosts d1,d2,r1 "$SCRATCH/vips.toml" || give_up "no cluster"
recorded() { [ "$(status d1 ".nodes[] | select(.name == \"$1\" and .reachable) | .address")" = "$2:7400" ]; }
take_image d2 d2
clone_on() { on d2 sed "s/^address = .*/address = \"$(address "$1")\"/" /etc/lvs-agent/agent.toml | on "$1" sh -c 'cat >/etc/lvs-agent/agent.toml' && restore_image "$1" d2; }
clone_on r2 && clone_on r3

start-agent r2
expect "a clone reports what it is" wait_until 10 problem r2 "clone of d2, which was found running at $(address d2)"
power-off d2 && power-off r2 && power-on r2 && sleep 8
expect "it stays out while the original is off" problem r2 "clone of d2"
start-agent r3
expect "a copy that never saw the original counts as moved" wait_until 30 recorded d2 "$(address r3)"
power-on d2
POLL=1 expect "the original gets its place back" wait_until 60 recorded d2 "$(address d2)"
expect "and the copy stops" wait_until 10 problem r3 "clone of d2"
stop-agent r2 && stop-agent r3

# renumber HOST:NUMBER…: the first is the only seed.
renumber() {
  local move host new
  for move in "$@"; do stop-agent "${move%:*}"; done
  for move in "$@"; do
    host=${move%:*} new=10.0.0.${move#*:}
    on "$host" sh -c "ip addr flush dev eth0 && ip addr add $new/24 dev eth0 && ip neigh flush all"
    on "$host" sed -i "s/^address = .*/address = \"$new\"/; s/^seeds = .*/seeds = [\"10.0.0.${1#*:}\"]/" /etc/lvs-agent/agent.toml
  done
  start-agent d1 d2 r1
  POLL=1 expect "the cluster is whole at $*" wait_until 120 agree d1 3
  figure renumbered_ms "$WAITED"
  for move in "$@"; do expect "${move%:*} is recorded at its new address" recorded "${move%:*}" "10.0.0.${move#*:}"; done
  expect "the VIP is held by a lease" wait_until 20 eval '[ "$(status d1 ".vips[0] | select(.holder) | .mode")" = lease ]'
}
renumber d1:51 d2:52 r1:61
renumber d1:52 d2:51 r1:62
