#!/bin/bash
# Sync daemons restart when their interface or a start-up setting changes; sync that stops flowing
# is a condition, and missed connections are copied afterwards.
# lab: --both-kernels --packages nft:nftables -- each fault must last until it is reported
. "$(dirname "$0")/../lib.sh"

# sync0 gets IPv6, but no address. Writing a sysctl later, while a sync daemon starts, can stop the
# clock of a guest that lacks the patch in cluster-tests/kernel/build.
for host in d1 d2; do on $host sysctl -qw net.ipv6.conf.default.{addr_gen_mode=1,disable_ipv6=0}; done
link() { on "$1" ip link add sync0 link eth0 type vlan id 9 && on "$1" ip addr add "10.9.0.${1#d}/24" dev sync0 && on "$1" ip link set sync0 up; }
link d1 && link d2
applied() { { cat "$LVS_LAB_CLUSTER" && printf '[ipvs.sync]\ninterface = "sync0"\n%b\n' "${1:-}"; } | show_output on d1 lvs-agent apply -; }
applied
active=$(holder) && standby=$(other "$active")
conditions() { status r1 '[.conditions[] | select(.code | startswith("sync_")) | "\(.code) \(.subject) on \(.node)"] | sort | join(", ")'; }
conditions_are() { [ "$(conditions)" = "$1" ]; }
knows_port() { on "$standby" ipvsadm -Lnc | grep -q ":$1 .*$VIP"; }
# resting PORT: opens a connection that sends one line and then rests.
resting() { start "rest-$1" on c perl -MIO::Socket::INET -e '$s = IO::Socket::INET->new(PeerAddr => $ARGV[0], PeerPort => 80, LocalPort => $ARGV[1]) or die $!; syswrite $s, "x\n"; sleep 600' "$VIP" "$1"; }
flows() { sleep 7 && resting "$2" && expect "$1: a new connection reaches the standby" wait_until 4 knows_port "$2"; }

flows "at first" 20001
POLL=1 expect "an idle cluster has no condition" not wait_until 15 not conditions_are ""

on "$standby" ip link del sync0
resting 20002
POLL=1 expect "a missing interface is reported" wait_until 15 conditions_are "sync_daemon_down $standby on $standby"
link "$standby"
expect "the connection of that time is copied" wait_until 10 knows_port 20002
flows "new interface on the standby" 20003

on "$active" ip addr flush dev sync0 && on "$active" ip addr add 10.9.0.77/24 dev sync0
flows "new address on the holder" 20004

on "$standby" nft 'add table inet wall; add chain inet wall wall { type filter hook input priority 0; }; add rule inet wall wall udp dport 8848 drop'
resting 20005
POLL=1 expect "a firewall is reported" wait_until 15 conditions_are "sync_not_flowing $active on $standby"
expect "meanwhile a connection is missing" not knows_port 20005
on "$standby" nft delete table inet wall
expect "it is copied once sync flows" wait_until 12 knows_port 20005
expect "the condition ends" wait_until 5 conditions_are ""

applied '[ipvs.sysctl]\nsync_ports = 2'
second_port() { on "$1" grep -q ':2291 ' /proc/net/udp; }
expect "sync_ports takes effect" wait_until 5 both second_port
applied 'group = "ff02::81"'
# The master cannot start before its interface has an address.
for host in d1 d2; do on $host ip addr add "fe80::${host#d}/64" dev sync0 nodad; done
sleep 5
flows "a group of IPv6" 20006
POLL=1 expect "which raises no condition" not wait_until 12 not conditions_are ""
