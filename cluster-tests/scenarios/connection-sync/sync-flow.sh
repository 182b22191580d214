#!/bin/bash
# Multicast sync daemons restart when their interface or a start-up setting changes, and the missed
# connections are copied afterwards.
# lab: --both-kernels
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/sync.sh"

# sync0 gets IPv6, but no address. Writing a sysctl later, while a sync daemon starts, can stop the
# clock of a guest that lacks the patch in cluster-tests/kernel/build.
for host in d1 d2; do on $host sysctl -qw net.ipv6.conf.default.{addr_gen_mode=1,disable_ipv6=0}; done
link() { on "$1" ip link add sync0 link eth0 type vlan id 9 && on "$1" ip addr add "10.9.0.${1#d}/24" dev sync0 && on "$1" ip link set sync0 up; }
link d1 && link d2
applied() { { cat "$LVS_LAB_CLUSTER" && printf '[ipvs.sync]\ninterface = "sync0"\n%b\n' "${1:-}"; } | show_output on d1 lvs-agent apply -; }
applied
active=$(holder) && standby=$(other "$active")
flows() { sleep 7 && resting "$2" && expect "$1: a new connection reaches the standby" wait_until 4 knows_port "$standby" "$2"; }

flows "at first" 20001

on "$standby" ip link del sync0
resting 20002
POLL=1 expect "a missing interface is reported" wait_until 15 problem r1 sync0
link "$standby"
expect "the connection of that time is copied" wait_until 10 knows_port "$standby" 20002
flows "new interface on the standby" 20003

on "$active" ip addr flush dev sync0 && on "$active" ip addr add 10.9.0.77/24 dev sync0
flows "new address on the holder" 20004

applied '[ipvs.sysctl]\nsync_ports = 2'
second_port() { on "$1" grep -q ':2291 ' /proc/net/udp; }
expect "sync_ports takes effect" wait_until 5 both second_port
applied 'group = "ff02::81"'
# The master cannot start before its interface has an address.
for host in d1 d2; do on $host ip addr add "fe80::${host#d}/64" dev sync0 nodad; done
sleep 5
flows "a group of IPv6" 20006
POLL=1 expect "the cluster is healthy" wait_until 12 on d1 lvs-agent health
