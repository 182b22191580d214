#!/bin/bash
# With each forwarding method, a real server keeps serving through an agent stop, a sysctl reload, a
# flushed VIP, a link flap and a new interface. `leave` restores its whole network state. When
# module files are missing, it serves with the loaded modules and `plan` names them.
# lab: --cluster none --timeout 900 -- five forwarding methods with five disturbances each
. "$(dirname "$0")/../../lib.sh"

V6=2001:db8::100
for host in c d1 d2 r2; do add_v6_address $host; done
# Load the tunnel modules first, because loading one creates its devices.
for module in ipip sit ip6_tunnel ip_gre ip6_gre fou; do modprobe -q $module; done
# A device gets its IPv6 sysctls when it is first brought up.
for device in tunl0 sit0 ip6tnl0 gre0 ip6gre0; do on r2 sh -c "ip link set $device up && ip link set $device down" 2>/dev/null; done

# Prints addresses, links, rules, routes and sysctls, without lifetimes and the qdiscs that the
# kernel creates on first use.
machine() {
  on "$1" sh -c '
    ip -o addr | sed "s/ valid_lft.*//"
    ip -o link | sed "s/ qdisc [^ ]*//"
    for family in -4 -6; do ip $family rule | sed "s/^/rule $family /"; ip $family route show table all | sed "s/^/route $family /"; done
    ip fou show
    nft list ruleset 2>/dev/null
    find /proc/sys/net/ipv4/conf /proc/sys/net/ipv6/conf /proc/sys/net/ipv4/ip_forward -type f -exec grep -H . {} + 2>/dev/null' | sort
}
# Make `sysctl --system` on r2 apply the values of an ordinary machine, and ignore the host's own
# files.
mkdir "$SCRATCH/sysctl.d"
cat >"$SCRATCH/sysctl.d/machine.conf" <<'SETTINGS'
net.ipv4.conf.all.arp_ignore = 0
net.ipv4.conf.all.arp_announce = 0
net.ipv4.conf.lo.arp_ignore = 0
net.ipv4.conf.lo.arp_announce = 0
net.ipv4.conf.all.rp_filter = 1
net.ipv6.conf.all.accept_redirects = 1
SETTINGS
on r2 sh -c "mount --bind '$SCRATCH/sysctl.d' /etc/sysctl.d && mount -t tmpfs lab /usr/lib/sysctl.d && { [ ! -e /etc/sysctl.conf ] || mount --bind /dev/null /etc/sysctl.conf; }" ||
  give_up "r2 has no settings of its own"
on r2 sysctl -q --system
expect_eq "rp_filter of r2, by sysctl --system" "$(on r2 sysctl -n net.ipv4.conf.all.rp_filter)" 1

vips_alone >"$SCRATCH/vip.toml"
form-cluster --hosts d1,d2,r1,r3 "$SCRATCH/vip.toml" || give_up "no cluster"
start-agent r2
wait_until 10 answers r2 || give_up "the agent of r2 does not answer"

# file KEYS [FAMILY]: r2 is the only server of both VIPs, in both families unless FAMILY is given.
file() {
  printf '[[vip]]\nname = "web"\naddresses = ["%s", "%s"]\ninterface = "eth0"\n' "$VIP" $V6
  printf '[[service]]\nname = "http"\nvip = "web"\nport = 80\nscheduler = "rr"\n%b\n' "$1"
  printf '[[service.server]]\nname = "r2"\naddress = "10.0.0.22"\n'
  [ "${2:-}" = 4 ] || printf '[[service.server]]\nname = "r2-v6"\naddress = "2001:db8::22"\nnode = "r2"\n'
}
answered() { for _ in 1 2 3; do on c curl -sf -m 0.3 -o /dev/null "http://$VIP/" && on c curl -sf -m 0.3 -o /dev/null "http://[$V6]/" || return; done; }
in_service() { [ "$(status d1 '[.services[].servers[] | select(.state != "in")] | length')" = 0 ] && answered; }
# goes_on NAME SECONDS: expects no failed request for SECONDS.
goes_on() {
  start four on c probe http "http://$VIP/" --every 20 --for "$2"
  start six on c probe http "http://[$V6]/" --every 20 --for "$2"
  collect four
  expect_eq "$1: failed requests by IPv4" "$(value failed "$LINE")" 0
  collect six
  expect_eq "$1: failed requests by IPv6" "$(value failed "$LINE")" 0
}
# comes_back NAME: allows a short interruption, then expects no failed request.
comes_back() { expect "$1: it answers" wait_until 10 answered; figure "$1: back_ms" "$WAITED"; goes_on "$1" 1; }
has_vips() { vip_on_lo r2 && on r2 ip -6 -o addr show dev lo | grep -q " $V6/128 "; }
is_silent() { [ "$(on r2 sysctl -n net.ipv4.conf.{all,lo}.arp_{ignore,announce} | tr '\n' ' ')" = "1 2 1 2 " ]; }
in_every_kernel() { [ "$(status d1 '.cluster.revision as $new | [.nodes[].revision == $new] | all')" = true ]; }
is_back() { [ "$(status r2 .cluster.quorum)" = true ] && sees_reachable d1 r2; }
as_before() { diff "$SCRATCH/before" <(machine r2) >"$SCRATCH/left"; }

# serves_by NAME KEYS [FAMILY]
serves_by() {
  local has_vip=yes arp_replies
  [ "$1" != nat ] || has_vip=no
  machine r2 >"$SCRATCH/before"
  show_output on r2 lvs-agent join 10.0.0.11 --token "$(token d1)" || give_up "$1: r2 does not join"
  file "${@:2}" >"$SCRATCH/$1.toml"
  expect "$1 is applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/$1.toml"
  expect "$1: every node's kernel has it" wait_until 20 in_every_kernel
  expect "$1: r2 serves both VIPs" wait_until 20 in_service

  stop-agent r2
  goes_on "$1, agent stopped" 3
  start-agent r2
  expect "$1: the agent is back" wait_until 20 is_back

  on r2 sysctl -q --system
  if [ $has_vip = yes ]; then expect "$1, sysctls loaded again: r2 does not answer ARP for the VIP" wait_until 3 is_silent; fi
  comes_back "$1, sysctls loaded anew"

  if [ $has_vip = yes ]; then
    on r2 ip addr flush dev lo to "$VIP/32"
    on r2 ip -6 addr flush dev lo to $V6/128
    expect "$1, VIPs flushed: they are back" wait_until 3 has_vips
    comes_back "$1, VIPs flushed"
  fi

  # Setting a link down removes its routes and IPv6 addresses.
  on r2 ip link set eth0 down
  sleep 0.5
  on r2 ip link set eth0 up
  add_v6_address r2
  comes_back "$1, link down and up"

  ip link add late0 netns r2 type veth peer name late0 netns c
  ip -n r2 link set late0 up && ip -n r2 addr add 10.9.9.2/24 dev late0
  ip -n c link set late0 up && ip -n c addr add 10.9.9.1/24 dev late0
  sleep 1
  arp_replies=$(on c arping -c 2 -w 1 -I late0 "$VIP" | grep -ci "$(on r2 cat /sys/class/net/late0/address)")
  expect_eq "$1, a late interface: answers for the VIP there" "$arp_replies" 0
  comes_back "$1, a late interface"
  ip -n r2 link del late0

  expect "$1: r2 is reachable" wait_until 20 is_back
  expect "$1: r2 leaves" show_output on r2 lvs-agent leave --yes
  wait_until 5 as_before
  expect_eq "$1: leftovers on r2" "$(cat "$SCRATCH/left")" ""
}
serves_by dr 'forward = "dr"'
serves_by ipip 'forward = "tun"'
serves_by gre 'forward = "tun"\ntunnel = "gre"'
# Not every kernel supports GUE over IPv6.
gue_port() { on c ip -6 fou add port 6080 gue && on c ip -6 fou del port 6080; }
if gue_port; then families=''; else families=4 && echo "not in this kernel: GUE over IPv6"; fi
serves_by gue 'forward = "tun"\ntunnel = "gue"' "$families"
serves_by nat 'forward = "nat"'

# Simulate a removed kernel package by overlaying an empty module list. Loaded modules stay.
list=$SCRATCH/lib/modules/$(uname -r)
mkdir -p "$list" && : >"$list/modules.dep"
on r2 mount -t overlay overlay -o "lowerdir=$SCRATCH/lib:/usr/lib" /usr/lib || give_up "no list of modules on r2"
stop-agent r2 && start-agent r2
wait_until 10 answers r2 || give_up "the agent of r2 does not answer"
show_output on r2 lvs-agent join 10.0.0.11 --token "$(token d1)" || give_up "r2 does not join without modules"
named() { on d1 lvs-agent plan "$SCRATCH/gre.toml" 2>&1 | grep -q "needs the kernel module ip_gre, which r2 cannot load; install the kernel modules"; }
expect "modules missing: plan names the one that gre needs, and r2" wait_until 10 named
expect "modules missing: gre is applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/gre.toml"
expect "modules missing: every node's kernel has it" wait_until 20 in_every_kernel
expect "modules missing: r2 serves both VIPs" wait_until 20 in_service
goes_on "modules missing" 1
