#!/bin/bash
# `health` exits like a Nagios plugin, `status` starts with the overall state, and a critical
# condition is logged and produces one event.
# lab: --ci
. "$(dirname "$0")/../../lib.sh"

# exits CODE HOST [ARGUMENT…]: `health` prints one line and exits with this code.
exits() {
  on "$2" lvs-agent health "${@:3}" >"$SCRATCH/line" 2>&1
  [ $? = "$1" ] && [ "$(wc -l <"$SCRATCH/line")" = 1 ]
}
alarms() { status "$1" '[.conditions[] | select(.severity != "info") | "\(.severity) \(.code) \(.subject)"] | join(", ")'; }
first_word() { on "$1" lvs-agent status | head -n 1 | cut -d: -f1; }
events() { on d1 lvs-agent events --json | jq -r "select(.kind == \"$1\") | .subject" | xargs; }

expect "a healthy cluster exits 0" wait_until 10 exits 0 r1
expect_eq "the first line of status" "$(first_word d1)" OK
expect "wrong arguments exit 3" exits 3 d1 --no-such-flag
expect "an unknown service exits 3" exits 3 d1 --service nosuch

crash-web r1
expect "one down server exits 1" wait_until 5 exits 1 d2
expect_eq conditions "$(alarms d2)" "warning server_down http/r1"
since=$(status d2 '.conditions[0].since_unix_ms')
expect_eq "its fields" "$(status d2 '.conditions[0] | [has("node"), .message != "", .fix != "", .since_unix_ms > 0] | all')" true

mark
crash-web r2 && crash-web r3
expect "no healthy server exits 2" wait_until 5 exits 2 r3
cat "$SCRATCH/line"
expect "also on the active director" wait_until 2 exits 2 "$(holder)"
expect_eq "the floor keeps a dead server in" "$(status d1 .counts.servers_in)" 1
expect_eq "the first line of status" "$(first_word d1)" CRITICAL
expect "status still exits 0" answers d1
expect "problems lists it" problem d1 'service http is down: it has no healthy server'
expect "verify fails" not ask d1 verify
expect "it is logged once it has lasted 5 s" wait_until 7 logged 'ERROR.*critical condition.*service_down' d1
expect_eq "the start of the first warning" "$(status d2 '.conditions[] | select(.subject == "http/r1") | .since_unix_ms')" "$since"

for server in r1 r2 r3; do start-web $server; done
expect "the repaired cluster exits 0" wait_until 15 exits 0 r1
sleep 1
expect_eq "raised events of all nodes together" "$(events condition-raised)" "service_down http"
expect_eq "cleared events" "$(events condition-cleared)" "service_down http"

active=$(holder)
on "$active" ip link set eth0 down
expect "a failover to the other director" wait_until 5 holds "$(other "$active")"
for _ in $(seq 24); do exits 2 r3 && verdict no "a false alarm: $(cat "$SCRATCH/line")"; sleep 0.25; done
expect "a lost director exits 1" exits 1 r3

stop-agent r2
expect "a stopped agent exits 3" exits 3 r2
cat "$SCRATCH/line"
