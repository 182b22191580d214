#!/bin/bash
# VRRP between an agent and keepalived, in either role: transitions take as long as between two
# keepalived instances, with VRRPv3 over IPv4 and IPv6 and with VRRPv2. Then VRRP between two
# agents.
# lab: --cluster none --timeout 1800 -- failovers take three seconds each, in six settings
. "$(dirname "$0")/../../lib.sh"
TIMES=${TIMES:-$(short_or_long 1 20)}
. "$(dirname "$0")/../../lib/phases.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"
. "$(dirname "$0")/../../lib/vrrp.sh"

MORE_INSTANCES=$(instance_six 100)
# The directors have no IPv6 network, which `status` would report after five seconds.
SIX_PREFIX=/64
enable_v6 d1 && enable_v6 d2
notes() { status d1 '.notes[]' | grep -qF -- "$1"; }

# The agent has the higher priority. keepalived (priority 100) takes over after 3 + 156/256
# intervals.
rules 'vrid = 51' 'priorities = { d1 = 200 }'
form-cluster --hosts d1,r1,r2,r3 "$SCRATCH/cluster.toml" || give_up "no cluster"
wait_until 20 holds d1 || give_up "d1 does not become master"
# An unrelated virtual router on the network is harmless, and status notes its ID.
foreign_router_start 53 '  version 3'
keepalived_joins 100 '  version 3'
expect "d1 has the IPv6 VIP, too" wait_until 10 six_on d1
for ((n = 1; n <= TIMES; n++)); do
  outage_of agent_dies $n 1000 6 power-off d1
  holds d2 || give_up "keepalived does not take over"
  expect "keepalived has taken the IPv6 VIP" wait_until 2 has_six d2
  takes agent_comes_back d1 comes_back d1
done
expect "d1 has taken back the IPv6 VIP" wait_until 5 six_on d1
takes agent_stops d2 stop-agent d1
takes agent_starts d1 start-agent d1
expect "d1 is master, as r1 sees it" wait_until 5 vrrp_is r1 master
expect "another virtual router has its address" foreign_router_is_master
expect "its id is noted" wait_until 5 notes "VRRP router 10.0.0.10 on eth0 uses id 53, which no VIP group uses"
expect_eq problems "$(problems d1)" ''

# keepalived has the higher priority. The agent (priority 200) has a skew of 56/256 intervals.
keepalived_stops
takes keepalived_comes d2 keepalived_joins 250 '  version 3'
expect "d1 is backup, as r1 sees it" wait_until 5 vrrp_is r1 backup
expect_eq "the other master" "$(vrrp r1 .other_master)" 10.0.0.12
expect_eq problems "$(problems r1)" ''
for ((n = 1; n <= TIMES; n++)); do
  outage_of keepalived_dies $n 1000 6 power-off d2
  holds d1 || give_up "the agent does not take over"
  comes_back d2
  takes keepalived_comes d2 keepalived_joins 250 '  version 3'
done
takes keepalived_stops d1 keepalived_stops

# keepalived has the higher priority for one of two synced groups, and takes both.
rules 'vrid = 51' 'sync = "pair"' 'priorities = { d1 = 200 }'
expect "groups that move together are applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/cluster.toml"
expect "d1 keeps both" six_on d1
keepalived_joins 250 '  version 3'
expect "keepalived takes the group for which it has the higher priority" wait_until 10 holds d2
expect "d1 leaves it the other one" wait_until 2 six_on d2
keepalived_stops
expect "d1 takes both back" wait_until 5 six_on d1
wait_until 5 holds d1 || give_up "d1 has only one of two groups that move together"

# A router with the same ID but other addresses is ignored and reported.
foreign_router_stop
foreign_router_start 51 '  version 3'
expect "a router with the same id and another address is named" wait_until 10 problem d1 "VRRP router 10.0.0.10 on eth0 uses id 51 of VIP group web and advertises none of its addresses"
expect "d1 keeps the VIP beside it" holds d1
foreign_router_stop

# VRRPv2 with a password. A keepalived without the password is ignored and reported.
rules 'vrid = 51' 'version = 2' 'password = "secret"' 'priorities = { d1 = 200 }'
expect "version 2 is applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/cluster.toml"
foreign_router_start 51 '  version 2'
expect "a router without the password is named" wait_until 10 problem d1 "VRRP router 10.0.0.10 on eth0 uses id 51 of VIP group web and has a different password, or none"
foreign_router_stop
WITH_PASSWORD=('  version 2' '  authentication {' '    auth_type PASS' '    auth_pass secret' '  }')
HIDDEN=yes foreign_router_start 51 "${WITH_PASSWORD[@]}"
expect "a router that advertises no address is named" wait_until 10 problem d1 "VRRP router 10.0.0.10 on eth0 uses id 51 of VIP group web and advertises different addresses"
expect "d1 keeps the VIP" holds d1
foreign_router_stop
keepalived_joins 100 "${WITH_PASSWORD[@]}"
for ((n = 1; n <= TIMES; n++)); do
  outage_of agent_dies.v2 $n 1000 6 power-off d1
  holds d2 || give_up "keepalived does not take over by version 2"
  takes agent_comes_back.v2 d1 comes_back d1
done
keepalived_stops
for ((n = 1; n <= TIMES; n++)); do
  takes keepalived_comes.v2 d2 keepalived_joins 250 "${WITH_PASSWORD[@]}"
  expect "d1 is the backup of a master with a password" wait_until 5 vrrp_is r1 backup
  outage_of keepalived_dies.v2 $n 1000 6 power-off d2
  holds d1 || give_up "the agent does not take over by version 2"
  comes_back d2
done

# Unicast, for networks without multicast.
rules 'vrid = 51' 'priorities = { d1 = 200 }' 'peers = ["10.0.0.11", "10.0.0.12"]'
expect "unicast is applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/cluster.toml"
keepalived_joins 100 '  version 3' '  unicast_src_ip 10.0.0.12' '  unicast_peer {' '    10.0.0.11' '  }'
outage_of agent_dies.unicast 1 1000 6 power-off d1
holds d2 || give_up "keepalived does not take over by unicast"
takes agent_comes_back.unicast d1 comes_back d1
expect_eq problems "$(problems d1)" ''
keepalived_stops

# Two agents.
d2_joins
for ((n = 1; n <= TIMES; n++)); do
  outage_of one_of_two_agents_dies $n 1000 6 power-off d1
  holds d2 || give_up "d2 does not take over"
  takes agent_comes_back.to_agent d1 comes_back d1
done

# Signed advertisements. A router that rejected them would become a second master.
rules 'vrid = 51' 'priorities = { d1 = 200, d2 = 100 }' '[vip.vrrp.auth_hmac]' "keys = { 1 = \"hex:$(openssl rand -hex 32)\" }"
expect "signed advertisements are applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/cluster.toml"
outage_of one_of_two_agents_dies.signed 1 1000 6 power-off d1
holds d2 || give_up "d2 does not take over from d1, which signs"
takes agent_comes_back.signed d1 comes_back d1
expect_eq problems "$(problems d1)" ''

# With a virtual MAC, the client's ARP entry stays valid across a failover.
has_link() { on "$1" ip -o link show type macvlan | grep -q $VIRTUAL; }
rules 'vrid = 51' 'virtual_mac = true' 'priorities = { d1 = 200, d2 = 100 }'
expect "a MAC address of its own is applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/cluster.toml"
expect "the client learns it" wait_until 10 is_virtual
wait_until 5 holds d1 || give_up "d1 does not take the VIP with a MAC address of its own"
outage_of one_of_two_agents_dies.virtual_mac 1 1000 6 power-off d1
holds d2 || give_up "d2 does not take over with the virtual MAC address"
expect_eq "the MAC after the takeover" "$(mac_of_vip)" $VIRTUAL
takes agent_comes_back.virtual_mac d1 comes_back d1
expect_eq "the MAC when it is back" "$(mac_of_vip)" $VIRTUAL
expect "d2 is no longer connected to it" wait_until 5 not has_link d2
expect_eq problems "$(problems d1)" ''

summary agent_dies - 3625
summary agent_comes_back - 20
summary agent_stops - 625
summary agent_starts - 20
summary keepalived_dies - 3235
summary keepalived_comes - 20
summary keepalived_stops - 235
summary agent_dies.v2 - 3625
summary agent_comes_back.v2 - 20
summary keepalived_comes.v2 - 20
summary keepalived_dies.v2 - 3235
summary one_of_two_agents_dies - 3625
summary agent_comes_back.to_agent - 20
summary agent_dies.unicast - 3625
summary agent_comes_back.unicast - 20
summary one_of_two_agents_dies.signed - 3625
summary agent_comes_back.signed - 20
summary one_of_two_agents_dies.virtual_mac - 3625
summary agent_comes_back.virtual_mac - 20
