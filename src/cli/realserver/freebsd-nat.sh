#!/bin/sh
# Sets up a FreeBSD real server for LVS, without an agent: @SUMMARY@
#
#   lvs-real start     applies the settings; safe to repeat
#   lvs-real stop      restores the previous settings
#   lvs-real status    exits with 0 if all settings are applied
#
# Run `start` as root at boot, for example from /etc/rc.local. To verify the result:
#   netstat -rn                            shows a default route through the director
#   lvs-agent status                       on a director: shows the server as in
set -u

GATEWAY='@GATEWAY@'    # the directors' floating address on this network
KEPT=/var/run/lvs-real # the previous gateway; a reboot clears both it and the change

case $GATEWAY in *:*) family=-inet6 ;; *) family=-inet ;; esac

gateway() { route -n get $family default 2>/dev/null | sed -n 's/^ *gateway: *//p'; }

lead_to() { # GATEWAY, or nothing
  [ -z "$(gateway)" ] || route -q delete $family default || return
  [ -z "$1" ] || route -q add $family default "$1"
}

start() {
  [ "$(gateway)" != "$GATEWAY" ] || return 0
  gateway >"$KEPT$family" && lead_to "$GATEWAY"
}

stop() {
  [ -e "$KEPT$family" ] || return 0
  # Keep a route that was changed since `start`.
  [ "$(gateway)" != "$GATEWAY" ] || lead_to "$(cat "$KEPT$family")" || return
  rm "$KEPT$family"
}

status() { [ "$(gateway)" = "$GATEWAY" ] || { echo "missing: the default route to $GATEWAY" && return 1; }; }

case ${1:-} in
start | stop | status) "$1" ;;
*) echo "usage: $0 start|stop|status" >&2 && exit 2 ;;
esac
