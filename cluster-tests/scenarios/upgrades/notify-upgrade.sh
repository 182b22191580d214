#!/bin/bash
# Nodes of commit 0badd444 and of this build share a webhook during an upgrade: each event arrives
# once, and the stored token is removed.
# lab: --cluster none --alone --released 0badd444 --packages json_pp:perl
. "$(dirname "$0")/../lib.sh"
. "$(dirname "$0")/../lib/notify.sh"

# The lab starts the program at this path.
agent=$(readlink -f "$(command -v lvs-agent)")
mv "$agent" "$agent.new" && cp "$LVS_LAB_RELEASED_0badd444" "$agent" || give_up "the released binary cannot be put in place"
start_mock
for host in r1 r2; do setting $host '[[notify]]' "url = \"$MOCK/plain/HOOKSECRET\"" 'kinds = ["server-maintained"]'; done
form-cluster >/dev/null || give_up "no cluster"
stores_token() { on "$1" grep -q HOOKSECRET /var/lib/lvs-agent/notified.json; }
expect "the old build stores the token" wait_until 10 stores_token r1
# The standby learns the sender's progress within 2 s.
announce() {
  on d1 lvs-agent weight r3 "$1" >/dev/null
  expect "event $1 arrives" wait_until 40 has_accepted plain "\(given\|set to\) weight $1"
  sleep 4
}
announce 2
mv "$agent.new" "$agent"
restart r1
announce 3
stop-agent r2
announce 4
start-agent r2
announce 5
expect_eq "the events that have arrived" "$(accepted plain | grep -o 'weight [0-9]' | xargs)" "weight 2 weight 3 weight 4 weight 5"
for host in r1 r2; do expect "$host no longer stores the token" not stores_token $host; done
stop_mock
