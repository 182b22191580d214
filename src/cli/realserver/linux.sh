#!/bin/sh
# Makes this machine a real server behind an LVS director, without an agent: @SUMMARY@
#
#   lvs-real start     puts everything in place; again and again is no harm
#   lvs-real stop      puts back what was there before, but for what other scripts like this one still need
#   lvs-real status    exit status 0: all is in place
#
# Run `start` at boot, before the network is up if that can be, and as root. Then see that it is right:
#   @SEEN@
#   ping @FIRST@     from another machine while no director has the VIP: nothing answers
#   lvs-agent status                       on a director: the server is in
set -u

VIPS='@VIPS@'
FORWARD=@FORWARD@    # dr, tun or nat
TUNNEL=@TUNNEL@      # tun only: ipip, gre or gue, as `tunnel` in the cluster file
PORT=@PORT@          # gue only: `tunnel_port` in the cluster file
GATEWAY='@GATEWAY@'  # nat only: the director's address on this network, which moves with the VIP
KEPT=/run/lvs-real   # what was there before, and what each VIP needs; a reboot forgets it, and the changes with it
PATH=$PATH:/usr/sbin:/sbin

is_ipv6() { case $1 in *:*) return 0 ;; *) return 1 ;; esac; }
prefix() { if is_ipv6 "$1"; then echo 128; else echo 32; fi; }

# Behind a tunnel the VIP is on the tunnel's own device: without an address of its own that one drops packets whatever rp_filter says.
device() { # VIP
  case $FORWARD/$TUNNEL in
  tun/gre) if is_ipv6 "$1"; then echo ip6gre0; else echo gre0; fi ;;
  tun/*) if is_ipv6 "$1"; then echo ip6tnl0; else echo tunl0; fi ;;
  *) echo lo ;;
  esac
}
module() { case $1 in ip6tnl0) echo ip6_tunnel ;; ip6gre0) echo ip6_gre ;; gre0) echo ip_gre ;; *) echo ipip ;; esac; }

# What can change TCP's maximum segment size: nft or iptables. Nothing where neither is installed.
filter() { if command -v nft >/dev/null; then echo nft; elif command -v iptables >/dev/null; then echo iptables; fi; }

# A tunnel takes 60 bytes of a packet at most, the headers of IP and TCP 40, with IPv6 60. The least MTU of this machine's Ethernet counts.
segment() { # VIP
  mtu=$(ip -o link show up | sed -n 's|.* mtu \([0-9]*\) .*link/ether .*|\1|p' | sort -n | head -n 1)
  size=$((${mtu:-1500} - 100))
  ! is_ipv6 "$1" || size=$((size - 20))
  if [ $size -ge 536 ]; then echo $size; else echo 536; fi
}

# What a VIP needs, as NAME=VALUE, in the order in which it is put in place. Names are those of `present`.
needs() { # VIP
  if [ $FORWARD = nat ]; then
    is_ipv6 "$GATEWAY" || { echo "route/-4=$GATEWAY" && return; }
    # Directors cannot be told to send no redirects of IPv6, by which answers would go past them.
    echo "net/ipv6/conf/$(ip -6 route get "$GATEWAY" | sed -n 's/.* dev \([^ ]*\).*/\1/p')/accept_redirects=0"
    echo "route/-6=$GATEWAY"
    return
  fi
  device=$(device "$1") family=-4
  ! is_ipv6 "$1" || family=-6
  [ $FORWARD != tun ] || echo "link/$device=up"
  # A UDP port takes GUE of one family.
  [ $FORWARD/$TUNNEL != tun/gue ] || echo "gue/$family/$PORT=taken"
  if [ $family = -4 ]; then
    # Silence comes before the address: otherwise this machine would answer for it. Of `all` and an interface's own the kernel takes the greater.
    echo net/ipv4/conf/lo/arp_ignore=1 net/ipv4/conf/all/arp_ignore=1 net/ipv4/conf/lo/arp_announce=2 net/ipv4/conf/all/arp_announce=2
    # What comes out of a tunnel has come another way than answers go, which a strict rp_filter drops.
    [ $FORWARD != tun ] || echo "net/ipv4/conf/$device/rp_filter=2"
    # So does a client's packet on the VIP's network, if the route to the client uses another interface.
    for lan in $([ $FORWARD != dr ] || ip -4 route show match "$1" scope link | sed -n 's/^[0-9][^ ]* dev \([^ ]*\).*/\1/p'); do
      ! grep -qs '[12]' /proc/sys/net/ipv4/conf/all/rp_filter "/proc/sys/net/ipv4/conf/$lan/rp_filter" || echo "net/ipv4/conf/$lan/rp_filter=2"
    done
  fi
  echo "vip/$1/$device=there"
  # Clients are told to send segments that fit into the tunnel. Last, since shorter ones arrive without it.
  [ $FORWARD != tun ] || [ -z "$(filter)" ] || echo "mss/$1/$(filter)=$(segment "$1")"
}

# The parts of a name: KIND/WHAT/ON.
parts() { # NAME
  what=${1#*/} on=${1##*/}
  what=${what%%/*} ip=ip
  ! is_ipv6 "$what" || ip=ip6
  table=lvs-real-mss-$(echo "$what" | tr : .)
}

present() { # NAME: its value now
  parts "$1"
  case $1 in
  link/*) if [ "$(ip link show dev "$on" up 2>/dev/null)" ]; then echo up; else echo down; fi ;;
  gue/-4/*) ip fou show 2>/dev/null | sed -n "/ -6/d; s/.*port $on gue.*/taken/p" ;;
  gue/-6/*) ip fou show 2>/dev/null | sed -n "/ -6/s/.*port $on gue.*/taken/p" ;;
  vip/*) ip -o addr show dev "$on" 2>/dev/null | sed -n "s|.* $what/$(prefix "$what") .*|there|p" ;;
  mss/*/nft) nft list table "$ip" "$table" 2>/dev/null | sed -n 's/.* maxseg size set \([0-9]*\).*/\1/p' ;;
  mss/*) "${ip}tables" -w 5 -t mangle -S OUTPUT | sed -n "s|^-A OUTPUT -s $what/.* --set-mss \([0-9]*\).*|\1|p" ;;
  # The first of several default routes counts.
  route/*) ip "$on" route show default | sed -n '1s/^default via \([^ ]*\) .*/\1/p' ;;
  *) cat "/proc/sys/$1" 2>/dev/null ;;
  esac
}

change() { # NAME VALUE: to one of `needs`, or to what was there before
  parts "$1"
  case $1=$2 in
  link/*)
    [ -e "/sys/class/net/$on" ] || modprobe "$(module "$on")" || return
    ip link set "$on" "$2"
    ;;
  gue/*=taken)
    ip fou show >/dev/null 2>&1 || modprobe fou || return
    if [ "$what" = -6 ]; then ip fou add port "$on" gue -6; else ip fou add port "$on" gue; fi ||
      { echo "UDP port $on cannot be had for GUE: see ss -lun" >&2 && return 1; }
    ;;
  gue/-4/*) ip fou del port "$on" ;;
  gue/-6/*) ip fou del port "$on" -6 ;;
  vip/*=there) ip addr add "$what/$(prefix "$what")" dev "$on" ;;
  vip/*) ip addr del "$what/$(prefix "$what")" dev "$on" ;;
  mss/*/nft=) nft delete table "$ip" "$table" ;;
  mss/*/nft=*)
    # One transaction, which also replaces a table with another size. After NAT, a container's response has the VIP as its source, too.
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
  # Of several default routes of IPv6 the one with the least metric counts, so that the former one stays.
  route/-6=default* | route/-6=) ip -6 route del default metric 1 ;;
  route/-6=*) ip -6 route add default via "$2" metric 1 ;;
  *) echo "$2" >"/proc/sys/$1" ;;
  esac
}
clamp() { # -A or -D, and a size
  # iptables sees a container's response before NAT has given it the VIP, so this is for all forwarded ones. An older script has not added it.
  "${ip}tables" -w 5 -t mangle "$1" FORWARD -p tcp --tcp-flags SYN,ACK SYN,ACK -j TCPMSS --set-mss "$2" || [ "$1" = -D ] || return
  "${ip}tables" -w 5 -t mangle "$1" OUTPUT -s "$what" -p tcp --tcp-flags SYN SYN -j TCPMSS --set-mss "$2"
}

# Other scripts like this one may need the same. Below $KEPT there is a file for each VIP, with the names of what it needs, and one for each
# change: its first line says what has been put in place, the others what was there before.
claim() { echo "$KEPT/for.$FORWARD.$TUNNEL.$1"; } # VIP
is_needed() { cat "$KEPT"/for.* 2>/dev/null | grep -qxF -e "$1"; } # NAME

hold() { # NAME=VALUE: what was there before is kept first, and never overwritten by ours
  name=${1%%=*} kept=$KEPT/was.$(echo "${1%%=*}" | tr / .)
  [ "$(present "$name")" != "${1#*=}" ] || return 0
  { echo "$1" && if [ -e "$kept" ]; then tail -n +2 "$kept"; else former "$name"; fi; } >$KEPT/new && mv $KEPT/new "$kept" || return
  change "$name" "${1#*=}"
}
former() { case $1 in route/*) ip "${1#*/}" route show default ;; *) present "$1" ;; esac; } # NAME: what `change` makes it again

start() {
  failed=0
  for vip in $VIPS; do
    needed=$(needs "$vip")
    # shellcheck disable=SC2086 # several words, a line each
    printf '%s\n' $needed | sed 's/=.*//' >"$(claim "$vip")" || return
    for need in $needed; do hold "$need" || { echo "cannot be put in place: $need" >&2 && failed=1 && break; }; done
  done
  [ $FORWARD != tun ] || [ "$(filter)" ] ||
    echo "clients are not told to send segments that fit into a tunnel: install nftables and start again, or have an MTU of 1560 from the directors to here" >&2
  return $failed
}

stop() {
  for vip in $VIPS; do
    rm -f "$(claim "$vip")"
    # The address goes before silence ends.
    address=vip/$vip/$(device "$vip")
    [ $FORWARD = nat ] || is_needed "$address" || [ -z "$(present "$address")" ] || change "$address" '' || return
  done
  for kept in "$KEPT"/was.*; do
    [ -e "$kept" ] || return 0
    ours=$(head -n 1 "$kept")
    ! is_needed "${ours%%=*}" || continue
    # Where somebody has changed it since, it stays.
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
  # One at a time: at boot several may be started at once.
  mkdir -p $KEPT && exec 9>$KEPT/lock || exit
  timeout 30 flock 9 || { echo "$KEPT/lock is taken: another script like this one has not ended for 30 s" >&2 && exit 1; }
  "$1"
  ;;
status) status ;;
*) echo "usage: $0 start|stop|status" >&2 && exit 2 ;;
esac
