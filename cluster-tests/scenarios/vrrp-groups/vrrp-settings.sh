#!/bin/bash
# An agent and keepalived interoperate in either role with non-default settings: 50 and 200 ms
# intervals, disabled or delayed preemption, and a virtual MAC. Also covers power loss of a
# keepalived IPv6 master.
# lab: --cluster none --timeout 1800 -- six settings, each with a restart of keepalived
. "$(dirname "$0")/../../lib.sh"
TIMES=${TIMES:-$(short_or_long 1 20)}
. "$(dirname "$0")/../../lib/phases.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"
. "$(dirname "$0")/../../lib/vrrp.sh"
enable_v6 d1 && enable_v6 d2
# nothing_wrong: expects d1 to report no problem within 10 s.
has_none() { [ "$(status d1 '.problems | length')" = 0 ]; }
nothing_wrong() { wait_until 10 has_none; expect_eq problems "$(problems d1)" ''; }

AT_50MS=('  version 3' '  advert_int 0.05')
rules 'vrid = 51' 'interval = "50ms"' 'priorities = { d1 = 200 }'
form-cluster --hosts d1,r1,r2,r3 "$SCRATCH/cluster.toml" || give_up "no cluster"
wait_until 20 holds d1 || give_up "d1 does not become master"
MORE_INSTANCES=$(instance_six 100)
keepalived_joins 100 "${AT_50MS[@]}"
PERIOD=50
for ((n = 1; n <= TIMES; n++)); do
  outage_of agent_dies.50ms $n $PERIOD 3 power-off d1
  holds d2 || give_up "keepalived does not take over after 50 ms intervals"
  takes agent_comes_back.50ms d1 comes_back d1
done
nothing_wrong

keepalived_stops
MORE_INSTANCES=$(instance_six 250)
for ((n = 1; n <= TIMES; n++)); do
  keepalived_joins 250 "${AT_50MS[@]}"
  wait_until 5 holds d2 || give_up "keepalived does not become master"
  expect "keepalived is master of IPv6, too" wait_until 10 six_on d2
  outage_of keepalived_dies.50ms $n $PERIOD 3 power-off d2
  holds d1 || give_up "the agent does not take over after 50 ms intervals"
  expect "d1 has taken the IPv6 VIP" wait_until 5 has_six d1
  comes_back d2
done
MORE_INSTANCES=$(instance_six 100)

# Without preemption, the higher priority leaves the VIP with the current master.
AT_200MS=('  version 3' '  advert_int 0.2') PERIOD=200
applied "no preemption" 'vrid = 51' 'interval = "200ms"' 'priorities = { d1 = 200 }' 'preempt = false'
keepalived_joins 250 "${AT_200MS[@]}" '  nopreempt'
sleep 3
expect "keepalived with nopreempt leaves the agent the VIP" holds d1
outage_of agent_dies.200ms 1 $PERIOD 3 power-off d1
holds d2 || give_up "keepalived does not take over after 200 ms intervals"
comes_back d1
expect "d1 is a backup" wait_until 20 vrrp_is r1 backup
applied "a higher priority" 'vrid = 51' 'interval = "200ms"' 'priorities = { d1 = 254 }' 'preempt = false'
expect "d1 is better" wait_until 10 priority_is 254
sleep 3
expect "an agent that does not preempt leaves keepalived the VIP" holds d2

# Delayed preemption.
applied "preemption after 5 s" 'vrid = 51' 'interval = "200ms"' 'priorities = { d1 = 254 }' 'preempt_delay = "5s"'
sleep 2
expect "the agent waits" holds d2
expect "then it takes the VIP" wait_until 8 holds d1

# keepalived includes the IP pseudo-header in the checksum. From 2.2.8 on, v3_checksum_as_v2 omits
# it, as RFC 9568 does.
applied "the checksum of RFC 9568" 'vrid = 51' 'interval = "200ms"' 'checksum = "message-only"' 'priorities = { d1 = 254 }'
expect "keepalived gets another checksum" wait_until 5 grep -q 'Invalid VRRPv3 checksum' "$LVS_LAB_LOG/keepalived.d2.log"
keepalived_stops
applied "a lower priority" 'vrid = 51' 'interval = "200ms"' 'priorities = { d1 = 200 }'
keepalived_joins 250 "${AT_200MS[@]}" '  preempt_delay 5'
sleep 2
expect "keepalived waits" holds d1
expect "then it takes the VIP" wait_until 8 holds d2
keepalived_stops

# keepalived's use_vmac joins multicast groups from the virtual MAC, so the switch learns that MAC
# on its port. The agent therefore adopts the MAC afterwards, and announces the VIP.
on d2 sysctl -qw net.ipv6.conf.default.disable_ipv6=0
MORE_INSTANCES=$(instance_six 100 '  use_vmac')
keepalived_joins 100 "${AT_200MS[@]}" '  use_vmac'
sleep 3
SIX=('virtual_mac = true')
applied "a MAC address of its own" 'vrid = 51' 'interval = "200ms"' 'priorities = { d1 = 200 }' 'virtual_mac = true'
wait_until 10 holds d1 || give_up "d1 does not take the VIP with a MAC address of its own"
expect "d1 has the IPv6 VIP" wait_until 10 six_on d1
expect "the client learns the address" wait_until 10 is_virtual
for ((n = 1; n <= TIMES; n++)); do
  outage_of agent_dies.use_vmac $n $PERIOD 3 power-off d1
  holds d2 || give_up "keepalived does not take over with use_vmac"
  expect_eq "keepalived's MAC" "$(mac_of_vip)" $VIRTUAL
  expect "keepalived has taken the IPv6 VIP" wait_until 5 has_six d2
  takes agent_comes_back.use_vmac d1 comes_back d1
  expect_eq "the agent's MAC" "$(mac_of_vip)" $VIRTUAL
  expect "d1 has taken back the IPv6 VIP" wait_until 10 six_on d1
done
nothing_wrong

# Three intervals plus the skew time.
summary agent_dies.50ms - 200
summary agent_comes_back.50ms - 50
summary keepalived_dies.50ms - 180
summary agent_dies.200ms - 625
summary agent_dies.use_vmac - 740
summary agent_comes_back.use_vmac - 50
