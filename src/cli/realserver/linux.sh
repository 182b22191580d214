#!/bin/sh
# Sets up a Linux real server for LVS, without an agent: @SUMMARY@
#
#   lvs-real start     applies the settings; safe to repeat
#   lvs-real stop      restores the previous settings, except those that other copies still need
#   lvs-real status    exits with 0 if all settings are applied
#
# Run `start` as root at boot, if possible before the network is up. To verify the result:
#   @SEEN@
#   ping @FIRST@     from another machine, while no director has the VIP: gets no reply
#   lvs-agent status                       on a director: shows the server as in
set -u

VIPS='@VIPS@'
FORWARD=@FORWARD@    # dr, tun or nat
TUNNEL=@TUNNEL@      # tun only: ipip, gre or gue, as `tunnel` in the cluster file
PORT=@PORT@          # gue only: `tunnel_port` in the cluster file
GATEWAY='@GATEWAY@'  # nat only: the directors' floating address on this network
KEPT=/run/lvs-real   # saved values and each VIP's requirements; cleared by a reboot
PATH=$PATH:/usr/sbin:/sbin

is_ipv6() { case $1 in *:*) return 0 ;; *) return 1 ;; esac; }
prefix() { if is_ipv6 "$1"; then echo 128; else echo 32; fi; }

# With a tunnel, the VIP goes on the tunnel device: a device without an address drops packets
# regardless of rp_filter.
device() { # VIP
  case $FORWARD/$TUNNEL in
  tun/gre) if is_ipv6 "$1"; then echo ip6gre0; else echo gre0; fi ;;
  tun/*) if is_ipv6 "$1"; then echo ip6tnl0; else echo tunl0; fi ;;
  *) echo lo ;;
  esac
}
module() { case $1 in ip6tnl0) echo ip6_tunnel ;; ip6gre0) echo ip6_gre ;; gre0) echo ip_gre ;; *) echo ipip ;; esac; }

# Prints the tool that can clamp the TCP MSS: nft, iptables, or nothing if neither is installed.
filter() { if command -v nft >/dev/null; then echo nft; elif command -v iptables >/dev/null; then echo iptables; fi; }

# Prints the MSS: the smallest Ethernet MTU, minus up to 60 bytes for the tunnel and 40 for IP and
# TCP headers (60 with IPv6).
segment() { # VIP
  mtu=$(ip -o link show up | sed -n 's|.* mtu \([0-9]*\) .*link/ether .*|\1|p' | sort -n | head -n 1)
  size=$((${mtu:-1500} - 100))
  ! is_ipv6 "$1" || size=$((size - 20))
  if [ $size -ge 536 ]; then echo $size; else echo 536; fi
}

# Prints a VIP's required settings as NAME=VALUE, in the order to apply them. See `present` for the
# names.
needs() { # VIP
  if [ $FORWARD = nat ]; then
    is_ipv6 "$GATEWAY" || { echo "route/-4=$GATEWAY" && return; }
    # Directors cannot disable IPv6 redirects, which would make responses bypass them.
    echo "net/ipv6/conf/$(ip -6 route get "$GATEWAY" | sed -n 's/.* dev \([^ ]*\).*/\1/p')/accept_redirects=0"
    echo "route/-6=$GATEWAY"
    return
  fi
  device=$(device "$1") family=-4
  ! is_ipv6 "$1" || family=-6
  [ $FORWARD != tun ] || echo "link/$device=up"
  # A GUE port serves one address family.
  [ $FORWARD/$TUNNEL != tun/gue ] || echo "gue/$family/$PORT=taken"
  if [ $family = -4 ]; then
    # Suppress ARP before adding the address. The kernel uses the larger of `all` and the
    # interface's value.
    echo net/ipv4/conf/lo/arp_ignore=1 net/ipv4/conf/all/arp_ignore=1 net/ipv4/conf/lo/arp_announce=2 net/ipv4/conf/all/arp_announce=2
    # Packets arrive through the tunnel but responses do not use it, so a strict rp_filter drops
    # them.
    [ $FORWARD != tun ] || echo "net/ipv4/conf/$device/rp_filter=2"
    # The same happens on the VIP's network if the route to the client uses another interface.
    for lan in $([ $FORWARD != dr ] || ip -4 route show match "$1" scope link | sed -n 's/^[0-9][^ ]* dev \([^ ]*\).*/\1/p'); do
      ! grep -qs '[12]' /proc/sys/net/ipv4/conf/all/rp_filter "/proc/sys/net/ipv4/conf/$lan/rp_filter" || echo "net/ipv4/conf/$lan/rp_filter=2"
    done
  fi
  echo "vip/$1/$device=there"
  # Clamp the MSS so that clients' segments fit the tunnel. Last, since small packets work without
  # it.
  [ $FORWARD != tun ] || [ -z "$(filter)" ] || echo "mss/$1/$(filter)=$(segment "$1")"
}

# Splits a setting's name, KIND/WHAT/ON.
parts() { # NAME
  what=${1#*/} on=${1##*/}
  what=${what%%/*} ip=ip
  ! is_ipv6 "$what" || ip=ip6
  table=lvs-real-mss-$(echo "$what" | tr : .)
}

present() { # NAME: prints its current value
  parts "$1"
  case $1 in
  link/*) if [ "$(ip link show dev "$on" up 2>/dev/null)" ]; then echo up; else echo down; fi ;;
  gue/-4/*) ip fou show 2>/dev/null | sed -n "/ -6/d; s/.*port $on gue.*/taken/p" ;;
  gue/-6/*) ip fou show 2>/dev/null | sed -n "/ -6/s/.*port $on gue.*/taken/p" ;;
  vip/*) ip -o addr show dev "$on" 2>/dev/null | sed -n "s|.* $what/$(prefix "$what") .*|there|p" ;;
  mss/*/nft) nft list table "$ip" "$table" 2>/dev/null | sed -n 's/.* maxseg size set \([0-9]*\).*/\1/p' ;;
  mss/*) "${ip}tables" -w 5 -t mangle -S OUTPUT | sed -n "s|^-A OUTPUT -s $what/.* --set-mss \([0-9]*\).*|\1|p" ;;
  # The first of several default routes is the one in use.
  route/*) ip "$on" route show default | sed -n '1s/^default via \([^ ]*\) .*/\1/p' ;;
  *) cat "/proc/sys/$1" 2>/dev/null ;;
  esac
}

change() { # NAME VALUE: sets a value from `needs`, or a saved one
  parts "$1"
  case $1=$2 in
  link/*)
    [ -e "/sys/class/net/$on" ] || modprobe "$(module "$on")" || return
    ip link set "$on" "$2"
    ;;
  gue/*=taken)
    ip fou show >/dev/null 2>&1 || modprobe fou || return
    if [ "$what" = -6 ]; then ip fou add port "$on" gue -6; else ip fou add port "$on" gue; fi ||
      { echo "cannot bind UDP port $on for GUE: see ss -lun" >&2 && return 1; }
    ;;
  gue/-4/*) ip fou del port "$on" ;;
  gue/-6/*) ip fou del port "$on" -6 ;;
  vip/*=there) ip addr add "$what/$(prefix "$what")" dev "$on" ;;
  vip/*) ip addr del "$what/$(prefix "$what")" dev "$on" ;;
  mss/*/nft=) nft delete table "$ip" "$table" ;;
  mss/*/nft=*)
    # One transaction, which also replaces a table with a different MSS. The hook runs after NAT, so
    # it matches responses from containers too.
    nft "add table $ip $table; delete table $ip $table; add table $ip $table
      add chain $ip $table answers { type filter hook postrouting priority 110; }
      add rule $ip $table answers $ip saddr $what tcp flags syn tcp option maxseg size set $2"
    ;;
  mss/*)
    size=$(present "$1")
    [ -z "$size" ] || clamp -D "$size" || return
    [ -z "$2" ] || clamp -A "$2"
    ;;
  route/-4=default* | route/-4=)
    ip route del default
    echo "$2" | while read -r route; do
      # shellcheck disable=SC2086 # a route is several words
      [ -z "$route" ] || ip route replace $route || exit
    done
    ;;
  route/-4=*) ip route replace default via "$2" ;;
  # The IPv6 default route with the lowest metric wins, so the existing one can stay.
  route/-6=default* | route/-6=) ip -6 route del default metric 1 ;;
  route/-6=*) ip -6 route add default via "$2" metric 1 ;;
  *) echo "$2" >"/proc/sys/$1" ;;
  esac
}
clamp() { # -A or -D, and a size
  # iptables sees a container's response before NAT rewrites its source, so clamp all forwarded
  # SYN-ACKs. Older scripts did not add this rule, so deleting it may fail.
  "${ip}tables" -w 5 -t mangle "$1" FORWARD -p tcp --tcp-flags SYN,ACK SYN,ACK -j TCPMSS --set-mss "$2" || [ "$1" = -D ] || return
  "${ip}tables" -w 5 -t mangle "$1" OUTPUT -s "$what" -p tcp --tcp-flags SYN SYN -j TCPMSS --set-mss "$2"
}

# Several copies of this script may need the same setting. $KEPT has one file per VIP, listing the
# settings that it needs, and one per change: the value applied, then the previous value.
claim() { echo "$KEPT/for.$FORWARD.$TUNNEL.$1"; } # VIP
is_needed() { cat "$KEPT"/for.* 2>/dev/null | grep -qxF -e "$1"; } # NAME

hold() { # NAME=VALUE: saves the previous value once, then applies the new one
  name=${1%%=*} kept=$KEPT/was.$(echo "${1%%=*}" | tr / .)
  [ "$(present "$name")" != "${1#*=}" ] || return 0
  { echo "$1" && if [ -e "$kept" ]; then tail -n +2 "$kept"; else former "$name"; fi; } >$KEPT/new && mv $KEPT/new "$kept" || return
  change "$name" "${1#*=}"
}
former() { case $1 in route/*) ip "${1#*/}" route show default ;; *) present "$1" ;; esac; } # NAME: prints the value that `change` can restore

start() {
  failed=0
  for vip in $VIPS; do
    needed=$(needs "$vip")
    # shellcheck disable=SC2086 # several words, a line each
    printf '%s\n' $needed | sed 's/=.*//' >"$(claim "$vip")" || return
    for need in $needed; do hold "$need" || { echo "cannot apply $need" >&2 && failed=1 && break; }; done
  done
  [ $FORWARD != tun ] || [ "$(filter)" ] ||
    echo "cannot clamp the TCP MSS for the tunnel: install nftables and start again, or use an MTU of 1560 between the directors and this server" >&2
  return $failed
}

stop() {
  for vip in $VIPS; do
    rm -f "$(claim "$vip")"
    # Remove the address before ARP suppression ends.
    address=vip/$vip/$(device "$vip")
    [ $FORWARD = nat ] || is_needed "$address" || [ -z "$(present "$address")" ] || change "$address" '' || return
  done
  for kept in "$KEPT"/was.*; do
    [ -e "$kept" ] || return 0
    ours=$(head -n 1 "$kept")
    ! is_needed "${ours%%=*}" || continue
    # Keep a value that was changed since `start`.
    [ "$(present "${ours%%=*}")" != "${ours#*=}" ] || change "${ours%%=*}" "$(tail -n +2 "$kept")" || return
    rm -f "$kept"
  done
}

status() {
  missing=0
  for need in $(for vip in $VIPS; do needs "$vip"; done | sort -u); do
    [ "$(present "${need%%=*}")" = "${need#*=}" ] || { echo "missing: $need" && missing=1; }
  done
  return $missing
}

case ${1:-} in
start | stop)
  # Serialise: several copies may start at once during boot. Whoever can open the file can lock it.
  mkdir -p $KEPT && exec 9>$KEPT/lock && chmod 600 $KEPT/lock || exit
  timeout 30 flock 9 || { echo "another copy of this script has held $KEPT/lock for 30 s" >&2 && exit 1; }
  "$1"
  ;;
status) status ;;
*) echo "usage: $0 start|stop|status" >&2 && exit 2 ;;
esac
