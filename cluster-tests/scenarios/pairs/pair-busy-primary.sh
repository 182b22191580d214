#!/bin/bash
# A Redis primary that is busy or stopped keeps its VIP until the standby is promoted, and pages
# meanwhile. One that answers as a replica gives the VIP up.
# lab: --cluster none --real-servers 1 --packages redis-server:redis-server
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/pair.sh"

redis() { start "redis-$1" on "$1" redis-server --dir "$SCRATCH" --protected-mode no "${@:2}"; }
is_critical() { [ "$(status d2 .health)" = critical ]; }
redis d1 && redis d2 --replicaof "$(address d1)" 6379
both setting '[[track]]' 'name = "primary"' 'type = "tcp"' 'port = 6379' 'selects_role = true' \
  'steps = [{ send = "INFO replication\r\n" }, { expect = "role:master", unless = "role:slave" }]'
guide_file >"$SCRATCH/cluster.toml"
form-cluster --hosts d1,d2 "$SCRATCH/cluster.toml" || give_up "the pair does not form"
POLL=0.5
wait_until 10 holds d1 && sleep 2 && mark || give_up "the primary does not get the VIP"

kill -STOP "${PIDS[redis-d1]}" && sleep 4
expect "a busy primary is reported" problem d2 'track primary fails'
kill -CONT "${PIDS[redis-d1]}"
expect "health is OK again" wait_until 5 both is_ok
kill -KILL "${PIDS[redis-d1]}"
expect "a stopped primary is critical" wait_until 10 is_critical
show_output on d2 lvs-agent status
expect "the VIP has stayed throughout" not logged 'VIP released' d1
on d2 redis-cli replicaof no one
expect "the VIP follows a promotion" wait_until 5 holds d2
on d2 redis-cli replicaof "$(address d1)" 6379
expect "a replica gives it up" wait_until 3 not held
