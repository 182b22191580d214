#!/bin/sh
# Sets up a FreeBSD real server for LVS, without an agent: @SUMMARY@
#
#   lvs-real start     adds the VIPs; safe to repeat
#   lvs-real stop      removes them
#   lvs-real status    exits with 0 if all VIPs are configured
#
# Run `start` as root at boot, for example from /etc/rc.local. To verify the result:
#   ifconfig lo0                           shows the VIP with netmask 0xffffffff
#   ping @FIRST@     from another machine, while no director has the VIP: gets no reply
#   lvs-agent status                       on a director: shows the server as in
set -u

VIPS='@VIPS@'

has_vip() { ifconfig lo0 | grep -qE "inet6? $1 "; }

start() {
  for vip in $VIPS; do
    has_vip "$vip" && continue
    # FreeBSD answers ARP only for the receiving interface's addresses, so lo0 stays hidden.
    case $vip in
    *:*) ifconfig lo0 inet6 "$vip" prefixlen 128 alias || return ;;
    *) ifconfig lo0 alias "$vip" netmask 255.255.255.255 -arp || return ;;
    esac
  done
}

stop() {
  for vip in $VIPS; do
    has_vip "$vip" || continue
    case $vip in
    *:*) ifconfig lo0 inet6 "$vip" -alias || return ;;
    *) ifconfig lo0 -alias "$vip" || return ;;
    esac
  done
}

status() {
  missing=0
  for vip in $VIPS; do
    has_vip "$vip" || { echo "missing: $vip on lo0" && missing=1; }
  done
  return $missing
}

case ${1:-} in
start | stop | status) "$1" ;;
*) echo "usage: $0 start|stop|status" >&2 && exit 2 ;;
esac
