#!/bin/bash
# Stall of a busy connection when the holder loses power, when it returns, and at a switchover, with
# default sync and the fast profile. The long form also measures keepalived, with and without
# lvs_sync_daemon.
# lab: --rarely --figures --cluster none --timeout 1800 -- the holder loses power and returns three times, or twenty in the long form
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/phases.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"
. "$(dirname "$0")/../../lib/sync.sh"

# stall_of NAME: closes the connection and records its longest stall.
stall_of() {
  end live || give_up "the connection was over before its time: $(cat "$SCRATCH/live")"
  collect live
  [ "$(value alive "$LINE")" = 1 ] || give_up "the connection did not live on ($1)"
  keep "$1" "$(value stall_ms "$LINE")"
}
# A connection is synced two to four seconds after it opens.
connect() { start live on c probe tcp "$VIP:80" --connections 1 --every 5 --for 600 && sleep 4; }

# keepalived_stall NAME N: records a connection's stall when keepalived's master loses power at
# phase N. Leaves the probe's output in $LINE.
keepalived_stall() {
  start live on c probe tcp "$VIP:80" --every 5 --for 18
  # The kernel syncs a connection within three seconds.
  sleep 5
  beat d1
  phase "$2" "$PERIOD"
  power-off d1
  collect live
  keep "$1" "$(value stall_ms "$LINE")"
  keepalived_returns
}
if [ -n "${LVS_LONG:-}" ]; then
  keepalived_as default
  sleep 2
  keepalived_stall power_off_stall_ms.keepalived 1
  expect_eq "the connection without lvs_sync_daemon" "$(value end "$LINE")" reset
  keepalived_teardown
  GLOBAL_DEFS=('  lvs_sync_daemon eth0 inst web')
  keepalived_as default
  sleep 2
  for ((n = 1; n <= TIMES; n++)); do
    keepalived_stall power_off_stall_ms.keepalived_sync "$n"
    [ "$(value end "$LINE")" = alive ] || give_up "the connection did not live on with lvs_sync_daemon"
  done
  keepalived_teardown
fi

setting d1 'timing = "fast"'
form-cluster || give_up "no cluster"
expect "both directors run the backup sync daemon" wait_until 5 both runs_backup_daemon
expect "both are fit" wait_until 30 all_fit

for ((n = 1; n <= TIMES; n++)); do
  # Both kernels briefly have the VIP after a handover.
  wait_until 3 held || give_up "not one director has the VIP, but: $(holder)"
  first=$(holder)
  second=$(other "$first")
  connect
  beat "$first"
  phase "$n" 25
  power-off "$first"
  wait_until 3 holds "$second" || give_up "$second does not take the VIP"
  sleep 2
  stall_of power_off_stall_ms

  connect
  mark
  power-on "$first"
  wait_until 60 learned "$first" || give_up "$first does not learn of the connections"
  wait_until 30 all_fit || give_up "$first is not fit"
  stall_of return_stall_ms

  connect
  phase "$n" 25
  show_output on "$first" lvs-agent switchover web --to "$first" || give_up "the VIP is not handed over: $(cat "$SCRATCH/last-output")"
  sleep 1
  stall_of switchover_stall_ms
done
# The client retransmits after 200 ms and again 400 ms later. The VIP is back before the first
# retransmission.
summary power_off_stall_ms 350 350
if [ -n "${LVS_LONG:-}" ]; then
  summary power_off_stall_ms.keepalived - -
  summary power_off_stall_ms.keepalived_sync - -
fi
summary return_stall_ms 20 20
summary switchover_stall_ms 20 20
