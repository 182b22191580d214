#!/bin/bash
# No forwarding method leaves a trace in /proc/sys/net of a director or a real server: not after the
# service is removed, and not after withdraw or leave.
# lab: --cluster none --both-kernels -- seven forwarding methods, one after the other
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"

hosts=(d1 d2 r1 r2)
for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
# d2 and r2 have the kernel's defaults. d1 and r1 have values that a careless restore would
# overwrite.
for host in d1 r1; do
  on $host ip link add routed type dummy && on $host ip addr add 192.0.2.1/24 dev routed
  on $host sysctl -qew net.ipv4.conf.all.{accept_redirects=0,rp_filter=1} net.ipv{4,6}.conf.routed.forwarding=1 \
    net.ipv6.conf.routed.{accept_ra=0,force_forwarding=1} net.ipv4.conf.eth0.arp_announce=1
done
# The kernel's own tunnel devices get their IPv6 sysctls when they are first up, and cannot be
# removed.
for host in r1 r2; do for device in tunl0 gre0; do on $host sh -c "ip link set $device up && ip link set $device down"; done; done
# Left out: a counter, and what the kernel generates or rotates by itself.
sysctls() { on "$1" grep -rs . /proc/sys/net | grep -vE '/(nf_conntrack_count|tcp_fastopen_key):' | sort; }
record() { for host in "${hosts[@]}"; do sysctls "$host" >"$SCRATCH/$host.$1"; done; }
changes() { diff "$SCRATCH/$1.$2" <(sysctls "$1") | grep '^[<>]'; }
unchanged() { for host in "${hosts[@]}"; do expect_eq "$1: changes on $host" "$(changes "$host" "$2")" ""; done; }
vips() { group "$VIP" $V6; }
WITH_IPV6=yes
by() {
  vips
  if [ -n "$WITH_IPV6" ]; then
    service http 'port = 80' "$@" && server6 r1 && server6 r2
  else
    service http 'port = 80' "addresses = [\"$VIP\"]" "$@"
  fi
  server r1 && server r2
}
answers_all() { serves_client && { [ -z "$WITH_IPV6" ] || on c curl -sf -m 1 -o /dev/null "http://[$V6]/"; }; }

record boot
expect_ge "sysctls that are compared" "$(wc -l <"$SCRATCH/d1.boot")" 500
vips >"$SCRATCH/vips.toml"
form-cluster "$SCRATCH/vips.toml" >/dev/null || give_up "no cluster"
sleep 1
record idle

method() { # NAME LINE…
  applied "$1" < <(by "${@:2}")
  expect "$1: every family is served" wait_until 5 answers_all
  figure "$1_changed" "$(for host in "${hosts[@]}"; do changes "$host" idle; done | grep -c '^>')"
  applied "no service" < <(vips)
  unchanged "after $1" idle
}
method dr
method nat 'forward = "nat"'
method source_nat 'forward = "nat"' 'source_nat = true'
method ipip 'forward = "tun"'
# The lab's Linux 6.1 is built without GRE over IPv6.
modprobe -q ip6_gre
if ! on r1 ip link show ip6gre0 >/dev/null 2>&1; then WITH_IPV6='' && echo "GRE is tested with IPv4 only"; fi
method gre 'forward = "tun"' 'tunnel = "gre"'
method gre_checksum 'forward = "tun"' 'tunnel = "gre"' 'tunnel_checksum = "full"'
WITH_IPV6=yes
method gue 'forward = "tun"' 'tunnel = "gue"' 'tunnel_port = 6081'

everything() {
  vips && printf '[ipvs.sync]\nid = 1\n'
  service tunnel 'port = 80' 'forward = "tun"' "addresses = [\"$VIP\"]" && server r1 && server r2
  service direct 'port = 7' && server r1 && server r2 && server6 r1 && server6 r2
  service masqueraded 'port = 81' 'forward = "nat"' 'source_nat = true' && server r3 'port = 80' && server6 r3 'port = 80'
}
applied "all at once" < <(everything)
expect_ge "sysctls that d1 holds" "$(changes d1 boot | grep -c '^>')" 10
on d1 ip link add late type dummy
stop-agent d1 --signal KILL && start-agent d1
expect "d1 is back" wait_until 30 sees_reachable d2 d1
for host in r2 d2; do expect "$host leaves" show_output on $host lvs-agent leave --yes; done
for host in r1 d1; do expect "$host withdraws" show_output on $host lvs-agent withdraw --yes; done
expect_eq "forwarding on an interface that came meanwhile" "$(on d1 sysctl -n net.ipv{4,6}.conf.late.forwarding | xargs)" "0 0"
on d1 ip link del late
unchanged "after withdraw and leave" boot
