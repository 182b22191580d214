#!/bin/bash
# A machine that answers ARP for the VIP beside its holder does not keep the other director from taking
# over in fallback mode.
# lab: --cluster none --real-servers 1
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/pair.sh"

has_vip() { on "$1" ip -o addr show dev eth0 | grep -q " $VIP/"; }

form_pair < <(vips_alone)
first=$(holder)
expect "the only voter holds the VIP" wait_until 20 voter_is "$first" "$first"
on r1 ip addr add "$VIP/32" dev lo
POLL=1 expect "the conflict is reported" wait_until 60 problem "$(other "$first")" 'is also answered by'
power-off "$first"
expect "the standby takes over" wait_until 3 has_vip "$(other "$first")"
sleep 5
expect "it keeps the VIP" has_vip "$(other "$first")"
