#!/bin/bash
# Removing [vip.vrrp] leaves the VIP on the MASTER, even if another director ranks first for the
# lease, and loses no request or connection: with the default interval, with a short one and a slow
# MASTER, and with a virtual MAC.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/open.sh"
. "$(dirname "$0")/../../lib/takeover.sh"

mode_is() { [ "$(status r1 '.vips[0] | "\(.mode) \(.holder)"')" = "$1" ]; }
is_master() { [ "$(status d2 '.vips[0].vrrp.routers[] | select(.state == "master") | .node')" = d2 ]; }
# moves_to_lease NAME LINE…: from VRRP with these lines. $DELAY is d2's network delay meanwhile.
moves_to_lease() {
  printf '%s\n' '[vip.vrrp]' 'vrid = 51' 'priorities = { d1 = 100, d2 = 200 }' "${@:2}" >"$SCRATCH/vrrp"
  sed "/^interface = /r $SCRATCH/vrrp" "$LVS_LAB_CLUSTER" | on d1 lvs-agent apply - >/dev/null
  POLL=0.5 wait_until 20 is_master || give_up "$1: d2 does not become MASTER"
  sleep 1
  [ -z "${DELAY:-}" ] || delay d2 "$DELAY"
  mark
  clients_start "$VIP:80"
  expect "$1: the lease is applied" show_output on d1 lvs-agent apply "$LVS_LAB_CLUSTER"
  sleep 3
  expect "$1: d2 holds the lease" mode_is "lease d2"
  expect "$1: the VIP was never released" not logged "VIP released" d1 d2
  clients_unharmed "$1"
  heal
}
moves_to_lease default
DELAY=2 moves_to_lease fast 'interval = "50ms"'
moves_to_lease virtual-mac 'virtual_mac = true'
expect_eq problems "$(problems r1)" ""

start probe on c probe http "http://$VIP/" --every 5 --for 2
sleep 0.5 && power-off d2
collect probe
expect_le failover_ms "$(value outage_ms "$LINE")" 500
