#!/bin/bash
# VRRP options with keepalived as the peer: excluded addresses, weighted and fault tracks, `accept =
# false`, IPv6 unicast, IPv6 without a link-local address, and an address owner.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"
. "$(dirname "$0")/../../lib/vrrp.sh"

GLOBAL=2001:db8::102
BOARD=/run/vrrp-keys
mkdir -p $BOARD && chmod 755 $BOARD
# rules LINE…: writes the lab's cluster file with these lines in [vip.vrrp] and two excluded
# addresses. Adds an IPv6 unicast group, and one without a link-local address.
rules() {
  printf '%s\n' '[vip.vrrp]' 'vrid = 51' 'excluded = ["10.0.0.101", "2001:db8::101"]' "$@" >"$SCRATCH/vrrp"
  {
    sed -e "/^interface = /r $SCRATCH/vrrp" -e "s/^addresses = .*/addresses = [\"$VIP\", \"10.0.0.101\", \"2001:db8::101\"]/" \
      -e "s/^port = 80/&\naddresses = [\"$VIP\"]/" "$(dirname "$0")/../../cluster.toml"
    printf '%s\n' '' '[[vip]]' 'name = "six"' "addresses = [\"$V6\"]" 'interface = "eth0"' '[vip.vrrp]' 'vrid = 52' 'link_local = "fe80::52"' \
      'priorities = { d1 = 200 }' 'peers = ["2001:db8::11", "2001:db8::12"]' \
      '' '[[vip]]' 'name = "global"' "addresses = [\"$GLOBAL\"]" 'interface = "eth0"' '[vip.vrrp]' 'vrid = 53' 'priorities = { d1 = 200 }'
  } >"$SCRATCH/cluster.toml"
}
pings() { on c ping -c 1 -W 1 "$VIP" >/dev/null; }

both add_v6_address
setting d1 '[[track]]' 'name = "load"' 'type = "file"' "path = \"$BOARD/load\"" 'weight = -50' 'interval = "200ms"'
setting d1 '[[track]]' 'name = "drain"' 'type = "file"' "path = \"$BOARD/drain\"" 'expects = "absent"' 'vips = ["web"]' 'interval = "200ms"'
rules 'priorities = { d1 = 200 }'
form-cluster --hosts d1,r1,r2,r3 "$SCRATCH/cluster.toml" || give_up "no cluster"
wait_until 20 holds d1 || give_up "d1 does not become master"
expect "it has the addresses that are not advertised" wait_until 2 has d1 10.0.0.101
expect "those of IPv6, too" has d1 2001:db8::101
MORE_INSTANCES=$(instance_six 100 '  unicast_src_ip 2001:db8::12' '  unicast_peer {' '    2001:db8::11' '  }')
MORE_INSTANCES+=$'\n'$(V6=$GLOBAL instance_six 100 | sed 's/six/global/; s/_id 52/_id 53/; /fe80::52/d')
keepalived_joins 100 '  version 3'
sleep 5
expect "keepalived receives d1's advertisements by multicast" holds d1
expect "and by unicast over IPv6" six_on d1
expect "and where no address is link-local" six_on d1 $GLOBAL

# A track's weight changes the priority: 150 beats keepalived's 100, and 50 does not.
echo 1 >$BOARD/load
expect "a track takes its weight off the priority" wait_until 5 priority_is 150
sleep 5
expect "d1 is still better" holds d1
echo 3 >$BOARD/load
expect "keepalived takes over from a lower priority" wait_until 10 holds d2
expect "by unicast over IPv6, too" wait_until 10 six_on d2
expect "d1 receives its advertisements without a link-local address" wait_until 10 six_on d2 $GLOBAL
sleep 3
expect_eq problems "$(problems d1 | cut -d: -f1-3)" 'on d1: track load fails: file contains 3'
expect_eq "their number" "$(status d1 '.problems | length')" 1
rm $BOARD/load
expect "d1 takes the VIP back" wait_until 10 holds d1
expect "and the IPv6 VIP" wait_until 10 six_on d1

# A track without a weight is a fault.
touch $BOARD/drain
expect "a track without a weight is a fault" wait_until 5 holds d2
expect "d1 names the track" problem d1 "d1 is degraded for VIP group web .fitness 0 of 1000.: track drain fails: $BOARD/drain exists"
expect "the other group stays" six_on d1
rm $BOARD/drain
expect "d1 takes part again" wait_until 20 holds d1

# Packets for the VIP that IPVS does not handle.
expect "d1 answers a ping" wait_until 5 pings
rules 'priorities = { d1 = 200 }' 'accept = false'
expect "packets for IPVS alone are applied" show_output on d1 lvs-agent apply "$SCRATCH/cluster.toml"
expect "d1 no longer answers a ping" wait_until 5 not pings
expect "clients are served" serves_client
expect "the VIP has not moved" holds d1
rules 'priorities = { d1 = 255 }' 'accept = false'
expect "an owner is applied" show_output on d1 lvs-agent apply "$SCRATCH/cluster.toml"
expect "an owner answers a ping" wait_until 5 pings
expect "its priority is 255" wait_until 5 priority_is 255
expect_eq problems "$(problems d1)" ''
