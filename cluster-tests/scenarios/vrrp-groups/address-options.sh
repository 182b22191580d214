#!/bin/bash
# An agent and keepalived share VIPs with prefix lengths and labels, a named virtual MAC link and an
# instance without an address, and configure them alike. Both ignore a lost carrier on request.
# lab: --cluster none -- five virtual routers change hands five times
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"

for host in d1 d2; do add_v6_address $host; done
# cluster_file LABEL PREFIX6
cluster_file() {
  cat >"$SCRATCH/cluster.toml" <<FILE
[[vip]]
name = "web"
addresses = ["10.0.0.100/24 label $1", "10.7.0.1/16 brd +"]
interface = "eth0"
vrrp = { vrid = 51, interval = "200ms", track_primary = false, priorities = { d1 = 200 } }
[[vip]]
name = "six"
addresses = ["2001:db8::100/64", "2001:db8:7::1/$2"]
interface = "eth0"
vrrp = { vrid = 52, interval = "200ms", priorities = { d1 = 200 } }
[[vip]]
name = "bare"
addresses = []
interface = "eth0"
vrrp = { vrid = 53, version = 2, priorities = { d1 = 200 } }
[[vip]]
name = "named"
addresses = ["10.8.0.1/24"]
interface = "eth0"
vrrp = { vrid = 54, interval = "200ms", virtual_mac = true, virtual_mac_name = "vrrp.54", priorities = { d1 = 200 } }
[[vip]]
name = "leased"
addresses = ["10.7.0.2/16"]
interface = "eth0"
FILE
}
# instance NAME VRID LINE…
instance() { printf '%s\n' "vrrp_instance $1 {" 'interface eth0' 'version 3' 'advert_int 0.2' "virtual_router_id $2" 'priority 100' "${@:3}" '}'; }
{
  instance web 51 dont_track_primary 'virtual_ipaddress {' '10.0.0.100/24 label eth0:web' '10.7.0.1/16 brd +' '}'
  instance six 52 'virtual_ipaddress {' 2001:db8::100/64 2001:db8:7::1/64 '}'
  # keepalived needs an address in version 3.
  instance bare 53 | sed 's/version 3/version 2/; s/advert_int .*/advert_int 1/'
  instance named 54 'use_vmac vrrp.54' vmac_xmit_base 'virtual_ipaddress {' 10.8.0.1/24 '}'
} | keepalived_run d2

# vips HOST: prints its VRRP addresses, each with link, prefix length, broadcast address and label.
vips() {
  on "$1" ip -j addr | jq -r '.[] | .ifname as $link | .addr_info[] | select(.local | test("^(10.0.0.100|10.[78].0.1|2001:db8::100|2001:db8:7::1)$"))
    | "\($link) \(.local)/\(.prefixlen) \(.broadcast // "-") \(.label // "-")"' | sort | paste -sd,
}
vips_are() { [ "$(vips "$1")" = "$2" ]; }
has_all() { [ "$(vips "$1" | tr , '\n' | wc -l)" = 5 ]; }
has() { on "$1" ip -o addr | grep -q -- " $2 "; }
routes_to() { on "$1" ip route get "$2" 2>/dev/null | grep -q ' dev eth0 '; }
keepalived_is() { grep "($1) Entering" "$LVS_LAB_LOG/keepalived.d2.log" | tail -n 1 | grep -q "$2 STATE"; }
state_is() { [ "$(status d1 ".vips[] | select(.name == \"$1\") | .vrrp.routers[0].state")" = "$2" ]; }

wait_until 15 has_all d2 || give_up "keepalived has only $(vips d2)"
reference=$(vips d2)
echo "keepalived: $reference"
cluster_file eth0:web 64
form-cluster --hosts d1 "$SCRATCH/cluster.toml" || give_up "no cluster"
wait_until 20 has_all d1
expect_eq "the agent's addresses" "$(vips d1)" "$reference"
expect "keepalived yields them" wait_until 5 vips_are d2 ''
expect "keepalived yields the instance without an address" wait_until 10 keepalived_is bare BACKUP
expect "the agent is its MASTER" wait_until 10 state_is bare master
expect "the IPv4 network has a route" routes_to d1 10.7.9.9
expect "the IPv6 network has a route" wait_until 5 routes_to d1 2001:db8:7::9
expect_eq problems "$(problems d1)" ''
expect "verify finds nothing" show_output on d1 lvs-agent verify

# Options change while the addresses are held.
cluster_file eth0:new 48
expect "other options are applied" show_output on d1 lvs-agent apply "$SCRATCH/cluster.toml"
changed=${reference/eth0:web/eth0:new}
changed=${changed/7::1\/64/7::1\/48}
expect "the addresses have them" wait_until 5 vips_are d1 "$changed"

# Without a carrier, only the group with track_primary = false stays.
for host in d1 d2; do ip link set $host-0 down; done
expect "the tracking groups leave d1" wait_until 10 not has d1 10.8.0.1/24
sleep 2
expect "the agent keeps the other" has d1 10.0.0.100/24
expect "and its address in the network of a released VIP" has d1 10.7.0.1/16
expect "keepalived takes it too" wait_until 5 has d2 10.0.0.100/24
for host in d1 d2; do ip link set $host-0 up; done
expect "one MASTER remains" wait_until 20 vips_are d2 ''
expect "d1 has all again" wait_until 20 vips_are d1 "$changed"

expect "it is MASTER without an address again" wait_until 10 state_is bare master
expect "the agent yields the instance without an address" show_output on d1 lvs-agent switchover bare --force
expect "keepalived takes it" wait_until 5 keepalived_is bare MASTER
expect_eq "restored VIPs" "$(grep -c 'restored a VIP' "$LVS_LAB_LOG/d1.agent.log")" 0
stop-agent d1
expect_eq "the addresses that remain" "$(vips d1)" ''
expect "the named link is deleted" not on d1 ip link show vrrp.54
sleep 5
expect "the host's own IPv6 route stays" routes_to d1 2001:db8::12
expect "keepalived takes everything back" wait_until 5 vips_are d2 "$reference"

# The next agent removes the link of one that was killed.
start-agent d1
expect "d1 takes over again" wait_until 20 has_all d1
# shellcheck disable=SC2046
kill -9 $(agent-pids d1 | awk '{ print $2 }')
index=$(on d1 cat /sys/class/net/vrrp.54/ifindex)
start-agent d1
is_swept() { [ "$(on d1 cat /sys/class/net/vrrp.54/ifindex 2>/dev/null)" != "$index" ]; }
expect "the leftover link is deleted" wait_until 10 is_swept
