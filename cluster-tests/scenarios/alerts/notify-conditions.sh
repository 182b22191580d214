#!/bin/bash
# The last message and the last event about each condition and node match the present state, after
# the sender is isolated and after it loses power with a condition raised.
# lab: --cluster none --packages json_pp:perl -- it waits out an outage, a power loss and a partition
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/notify.sh"

start_mock
for host in d1 d2 r1; do
  setting $host '[[notify]]' "url = \"$MOCK/plain/hook\"" 'kinds = ["condition", "node-silent", "node-heard"]'
done
form-cluster >/dev/null || give_up "no cluster"
expect "the cluster serves" wait_until 20 serves

# The subjects whose last event raises them.
still_raised() {
  jq -rs 'group_by(.subject) | map(last | select(.kind | test("raised|silent")) | .subject) | join(", ")'
}
told() { [ "$(accepted plain | still_raised)" = "$1" ]; }
listed() { [ "$(on r2 lvs-agent events --json --kind condition,node-silent,node-heard 2>/dev/null | still_raised)" = "$1" ]; }
is_ok() { on r2 lvs-agent health >/dev/null; }
pool() { for server in r1 r2 r3; do "$1-web" $server; done; }

pool crash
expect "the outage is raised" wait_until 20 told "service_down http"
pool start
expect "its end is cleared" wait_until 20 told ""
pool crash
expect "its return is raised" wait_until 10 told "service_down http"

power-off d1
pool start
expect "a successor clears it" wait_until 25 told d1
power-on d1
expect "the cluster recovers" wait_until 30 is_ok
expect "the receiver has nothing raised" wait_until 5 told ""
expect "nor has the history" wait_until 12 listed ""

# d2 reaches the receiver, but no member.
on d2 nft -f - <<RULES || give_up "nft failed"
table inet cut {
  chain in { type filter hook input priority 0; ip saddr != 10.0.0.10 iif != lo drop; }
  chain out { type filter hook output priority 0; ip daddr != 10.0.0.10 oif != lo drop; }
}
RULES
expect "the isolated node raises no_quorum" wait_until 25 has_accepted plain 'no_quorum cluster'
stop-agent d2
on d2 nft delete table inet cut
start-agent d2
expect "the cluster recovers again" wait_until 30 is_ok
expect "the receiver has nothing raised" wait_until 8 told ""
expect "nor has the history" wait_until 12 listed ""
accepted plain | jq -r '"\(.node) \(.kind) \(.subject)"'
stop_mock
