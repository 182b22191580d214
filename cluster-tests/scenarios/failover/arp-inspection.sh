#!/bin/bash
# With two VIPs no node sends over 15 ARP frames in a second, by lease, in fallback mode or by VRRP.
# A switch that drops ARP from 0.0.0.0 causes no second holder, and frames of other VLANs do not
# hide a dead network. With `arp_limit`, many VIPs keep to the limit too.
# lab: --cluster none --real-servers 1 --packages nft:nftables -- it plays a dozen faults in turn
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/arp.sh"

SECOND=10.0.0.101
group() { printf '[[vip]]\nname = "%s"\naddresses = ["%s"]\ninterface = "eth0"\n' "$1" "$2"; }
# Without the failover wait, the bounds below show what the ARP limit costs.
leased() { group "$@" && echo 'failover_wait = "0s"'; }
vrrp() { printf '[vip.vrrp]\nvrid = %s\ninterval = "100ms"\npriorities = { d1 = 150, d2 = 100 }\n' "$1"; }
vips_on() { on "$1" ip -o -4 address show dev eth0 | grep -c ' 10\.0\.0\.1[0-9][0-9]/'; }
has_vips() { [ "$(vips_on "$1")" = "$2" ]; }
can_fail_over() { [ "$(status "$1" 'all(.vips[]; .could_hold | length == 1)')" = true ]; }
settle() { POLL=0.5 wait_until 60 both can_fail_over && sleep 2 || give_up "no standby"; }
move_to() {
  local name
  for name in web second; do on "$1" lvs-agent switchover $name --to "$1" --wait; done
  expect "$1 has both VIPs" wait_until 5 has_vips "$1" 2
}
# fail_over NAME MILLISECONDS: d1 loses power, and returns after d2 has taken over.
fail_over() {
  power-off d1
  expect "$1: d2 takes over" wait_until 5 has_vips d2 2
  expect_le "$1_ms" "$WAITED" "$2"
  within_limit "$1"
  power-on d1
}
# isolate HOST: blocks only the cluster's ports.
isolate() {
  on "$1" nft 'add table ip cut; add chain ip cut in { type filter hook input priority 0; }
    add chain ip cut out { type filter hook output priority 0; }
    add rule ip cut in meta l4proto { tcp, udp } th dport 7400-7401 drop
    add rule ip cut out meta l4proto { tcp, udp } th dport 7400-7401 drop'
}

capture_arp
{ leased web "$VIP" && leased second $SECOND; } >"$SCRATCH/cluster.toml"
form-cluster --hosts d1,d2,r1 "$SCRATCH/cluster.toml" || give_up "no cluster"
settle
within_limit start
move_to d2 && move_to d1
within_limit switchover
fail_over lease 500
settle && move_to d1

for host in c d1 d2 r1; do
  on $host nft 'add table arp switch; add chain arp switch in { type filter hook input priority 0; }
    add rule arp switch in arp saddr ip 0.0.0.0 drop'
done
expect "verify finds the holder behind the filter" show_output on d2 lvs-agent verify
mark
isolate d2 && sleep 3
within_limit isolated_standby
expect "the standby probes" logged "electing the active director in fallback mode" d2
isolate r1
within_limit isolated_directors
expect "it claims nothing" not logged "VIP acquired" d2
on d2 nft delete table ip cut
for host in c d1 d2 r1; do on $host nft delete table arp switch; done
sleep 3
fail_over fallback 1500
on r1 nft delete table ip cut
settle

{ group web "$VIP" && vrrp 51 && group second $SECOND && vrrp 52; } | on d1 lvs-agent apply --prune - || give_up "no VRRP"
expect "d1 is MASTER" wait_until 10 has_vips d1 2
settle
within_limit vrrp_start
fail_over vrrp 500
expect "d1 preempts" wait_until 20 has_vips d1 2
settle

# d1 receives only tagged frames: of a VLAN that it has an interface for, and of another.
on d1 ip link add link eth0 name vlan7 up type vlan id 7
for id in 7 8; do
  on c ip link add link eth0 name vlan$id up type vlan id $id
  on c ip address add 10.$id.0.1/24 dev vlan$id
  start vlan$id on c arping -q -w 10 -I vlan$id 10.$id.0.2
done
for host in c d2 r1; do
  on $host nft 'add table arp mute; add chain arp mute out { type filter hook output priority 0; policy drop; }'
done
mark
expect "other VLANs do not count as reception" wait_until 8 logged "VIP released" d1
within_limit silent_neighbours
for host in c d2 r1; do on $host nft delete table arp mute; done

for host in d1 d2 r1; do
  on $host sed -i '1i arp_limit = 15' /etc/lvs-agent/agent.toml
  expect "$host reloads" show_output on $host lvs-agent reload
done
announced() { [ "$(grep -oE 'who-has (10\.0\.0\.1[12][0-9]) tell \1,' "$SCRATCH/frames" | sort -u | wc -l)" = 20 ]; }
{ group web "$VIP" && vrrp 51 && group second $SECOND && vrrp 52 && group many 10.0.0.110-10.0.0.129; } |
  on d1 lvs-agent apply --prune - || give_up "no further VIPs"
expect "20 more VIPs are announced" wait_until 5 announced
within_limit many_vips
end frames
