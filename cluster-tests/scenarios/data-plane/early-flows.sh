#!/bin/bash
# Clients are served from the moment that a director can know their service: by IPv6 while its
# link-local address is tentative, and by source NAT if their UDP flow is older than the service.
# lab: --packages nft:nftables
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"

for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
# A check or a probe would resolve the server for the clients.
applied IPv6 < <(group "$VIP" $V6 && service six 'port = 80' "addresses = [\"$V6\"]" 'vip_probe = false' && server6 r1)
sleep 2
next=$(other "$(holder)")
on "$next" bash -c 'sysctl -qw net.ipv6.conf.eth0.accept_dad=1 net.ipv6.conf.eth0.dad_transmits=3
  ip -6 address flush dev eth0 scope link && ip address add fe80::1/64 dev eth0 && ip -6 neighbour flush dev eth0'
expect "the VIP moves" on d1 lvs-agent switchover web --to "$next"
expect "a request is served" on c curl -sf -m 0.9 -o /dev/null "http://[$V6]/"
expect "the link-local address was still tentative" test -n "$(ip -n "$next" -6 address show tentative)"
link_local() { ip -n "$next" -6 -o address show dev eth0 scope link | awk '{ print $4 }' | xargs; }
expect "only that address stays" wait_until 8 eval '[ "$(link_local)" = fe80::1/64 ]'

nat=('forward = "nat"' 'source_nat = true' 'vip_probe = false')
file() { group "$VIP" $V6 && service web 'port = 80' "${nat[@]}" && server r1 && server6 r1; }
applied "source NAT" < <(file)
if logged 'cannot use nf_conntrack_netlink' "$next"; then
  echo "skipped: this kernel cannot delete conntrack entries" && exit
fi
on r1 nft 'add table inet seen; add chain inet seen in { type filter hook input priority 0; }
  add rule inet seen in udp dport 5000 ip saddr != 10.0.0.10 counter
  add rule inet seen in udp dport 5000 ip6 saddr != 2001:db8::10 counter'
start flows on c bash -c "exec 2>/dev/null 3>/dev/udp/$VIP/5000 4>/dev/udp/$V6/5000; while sleep 0.1; do echo >&3; echo >&4; done"
sleep 1
applied "a UDP service" < <(file && service udp 'port = 5000' 'protocol = "udp"' "${nat[@]}" && server r1 && server6 r1)
are_masqueraded() { [ "$(on r1 nft list table inet seen | grep -c 'packets [1-9]')" = 2 ]; }
expect "both older flows are masqueraded" wait_until 5 are_masqueraded
end flows
