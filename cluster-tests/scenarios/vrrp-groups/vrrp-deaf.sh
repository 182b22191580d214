#!/bin/bash
# A VRRP director that cannot receive draws no clients from a working one and gives the VIP up, also
# after a boot behind a slow switch port. Alone on a silent network, it serves in the end.
# lab: --cluster none --real-servers 1 --packages nft:nftables -- waits for the one minute after which a deaf router serves
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/pair.sh"

for host in d1 d2; do own_web $host; done
form_pair < <(guide_file | sed '/interval/d; s/d1 = 100/d1 = 150/' && echo 'preempt = false')
holds d1 || on d1 lvs-agent switchover web --wait
deafen() { local host && for host in c r1 "$(other "$1")"; do cut --one-way $host "$1"; done; }

traffic 60
deafen d2 && sleep 10
expect "the deaf BACKUP says why it stands back" problem d2 'no other host responds on eth0'
heal && sleep 4
undisturbed

pair_is_whole
traffic 60
on d2 nft 'add table ip test; add chain ip test input { type filter hook input priority 0; }; add rule ip test input ip protocol 112 drop'
sleep 10
expect "a BACKUP whose firewall drops VRRP says so" problem d1 'advertisements do not arrive'
on d2 nft delete table ip test
undisturbed

pair_is_whole
start probe on c probe http "http://$VIP/" --every 20 --for 8
sleep 1 && deafen d1 && collect probe
expect_le deaf_master_outage_ms "$(value outage_ms "$LINE")" 3500
expect "the deaf MASTER has given the VIP up" holds d2
heal && pair_is_whole

# The switch forwards nothing for a moment, so both directors are deaf.
sleep 4
for seconds in 1.5 2; do
  mark && standby=$(other "$(holder)")
  cut d1 && cut d2 && sleep $seconds && heal && sleep 6.3
  expect "a pause of the switch for $seconds s moves no VIP" not logged 'VIP acquired' "$standby"
  expect "the MASTER serves again" serves_client
done
pair_is_whole

# The port has a carrier, but forwards nothing for 20 s.
power-off d1 && sleep 1
traffic 60
power-on d1 && cut d1 && own_web d1
sleep 20 && heal && sleep 6
undisturbed

power-off d2 && power-off d1
power-on d1 && cut d1 && own_web d1
expect "a director alone on a silent network takes the VIP" wait_until 80 holds d1
heal && on c ip neigh flush all
expect "it serves the first client" serves_client
