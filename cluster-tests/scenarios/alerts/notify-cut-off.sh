#!/bin/bash
# When only the sending director cannot reach the webhook, the other one delivers the alarm.
# lab: --cluster none --packages nft:nftables -- the sender first tries for half a minute
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/notify.sh"

start_mock
for host in d1 d2; do setting $host '[[notify]]' "url = \"$MOCK/plain/hook\""; done
form-cluster "$LVS_LAB_CLUSTER" || give_up "no cluster"
POLL=1
expect "events arrive" wait_until 30 has_accepted plain rules-applied
sleep 12
is_sender() { on "$1" jq -e 'any(.[]; .tells)' /var/lib/lvs-agent/notified.json >/dev/null; }
if is_sender d1; then sender=d1; else sender=d2; fi
expect "one director sends" is_sender $sender

on c nft "add table ip f; add chain ip f in { type filter hook input priority 0; }; add rule ip f in ip saddr $(address $sender) tcp dport 8080 drop"
for host in r1 r2 r3; do crash-web $host; done
expect "the other director delivers the alarm" wait_until 60 has_accepted plain 'condition-raised.*service_down'
expect_le handover_ms "$WAITED" 40000

on c nft delete table ip f
for host in r1 r2 r3; do start-web $host; done
sleep 40
expect_eq "the last message about it" "$(accepted plain | jq -r 'select(.subject == "service_down http") | .kind' | tail -n 1)" condition-cleared
stop_mock
