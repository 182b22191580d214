#!/bin/bash
# Commands that take servers away ask or refuse as `apply` does, and `rollback` undoes a mistyped
# label. `restart` keeps an agent whose successor could not start. A dead server still expires.
# lab: -- waits for the minute of `remove_servers_after`
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/lifecycle.sh"

{ vips_alone && cat; } >"$SCRATCH/pool.toml" <<'TOML'
[[pool]]
name = "web"
select = { role = "web" }

[[service]]
name = "http"
vip = "web"
port = 80
pool = "web"
check = { type = "http" }

[nodes]
remove_servers_after = "1m"
TOML
pool() { status d1 '[.services[].servers[].name] | sort | join(" ")'; }
printed() { grep -qE -- "$1" "$SCRATCH/last-output"; }
# answer WORD HOST ARGUMENTS: runs the command on a terminal.
answer() { echo "$1" | on "$2" script -qec "lvs-agent $3" /dev/null; }
EMPTIED='service http loses all its servers'

on d1 lvs-agent node label r1 r2 r3 role=web >/dev/null || give_up "the servers get no label"
expect "the pool is applied" show_output on d1 lvs-agent apply --wait "$SCRATCH/pool.toml"
power-off r3
expect "r3 is out" wait_until 20 not sends_to "$(holder)" r3
expect "a client is served" wait_until 10 serves_client

refused "a label that takes the last working servers" "$EMPTIED" answer n d1 'node label r1 r2 role=wbe'
refused "their removal" "$EMPTIED" answer n d1 'node remove r1 r2'
expect_eq "the pool" "$(pool)" "r1 r2 r3"
refused "a script" "$EMPTIED" on d1 lvs-agent node label r1 r2 role=wbe
expect "one that means it may do it" show_output on d1 lvs-agent node label r1 r2 role=wbe --yes
expect "it is warned" printed "^warning: $EMPTIED"
expect "the history has it" show_output on d2 lvs-agent history --diff --limit 1
expect "with the labels" printed 'node r1: label.role "web" -> "wbe"'
expect "it is rolled back" show_output on d2 lvs-agent rollback
expect_eq "the pool" "$(pool)" "r1 r2 r3"
expect "the file is still in force" show_output on d2 lvs-agent plan --exit-code "$SCRATCH/pool.toml"
expect "a client is served again" wait_until 10 serves_client

expect "r3 is unreachable" wait_until 20 problem d1 r3
on d1 lvs-agent node label r3 spare=yes >/dev/null || give_up "r3 gets no label"
expect "an edit selects only the dead server" show_output on d1 lvs-agent pool set web select.spare=yes --yes
expect "it is warned" printed "^warning: $EMPTIED"
expect "it is rolled back" show_output on d1 lvs-agent rollback

on d1 lvs-agent node label r1 spare=no >/dev/null || give_up "r1 gets no label"
expect "only r1 is selected" show_output on d1 lvs-agent pool set web select.spare=no
expect "all are added on trial" show_output on d1 lvs-agent apply --confirm-within 5m "$SCRATCH/pool.toml"
UNSAFE='service http goes down if'
expect "r1 has that revision" wait_until 5 have_revision "$(status d1 .cluster.revision)" r1
refused "leaving as the server that the rollback needs" "$UNSAFE" answer n r1 leave
expect "that server is drained" show_output on d1 lvs-agent drain r1 --yes
expect "it is warned" printed "$UNSAFE"
expect "so is everyone else" wait_until 10 problem d2 "$UNSAFE"
expect "a client is served" wait_until 10 serves_client
expect "the change is rolled back even so" show_output on d1 lvs-agent rollback --yes
expect "it is warned" printed "^warning: $EMPTIED"
expect "r1 is enabled" show_output on d1 lvs-agent enable r1
expect "the file is applied again" show_output on d1 lvs-agent apply "$SCRATCH/pool.toml"

expect "a change is pending" show_output on d1 lvs-agent pool set web weight=2 --confirm-within 5m
refused "a label meanwhile" "not confirmed yet" on d1 lvs-agent node label r1 rack=a
expect "it is confirmed" show_output on d1 lvs-agent confirm

expect "r2 is drained" show_output on d1 lvs-agent drain r2
expect "r1 serves" wait_until 10 serves_client
# Without --strict, a node judges by its own copy of the state.
knows_drain() { status r1 '.services[].servers[] | select(.name == "r2") | .maintenance.state' | grep -q drained; }
expect "r1 knows of the drain" wait_until 5 knows_drain
refused "leaving as the last server in rotation" "$EMPTIED" answer n r1 leave
refused "taking its role" "$EMPTIED" answer n d1 'node set-roles r1 --roles witness'
expect "r2 is enabled" show_output on d1 lvs-agent enable r2

director=$(holder) && standby=$(other "$director")
expect "the standby is withdrawn" show_output on "$standby" lvs-agent withdraw
expect "the holder knows" wait_until 10 problem "$director" "$standby is withdrawn"
refused "keeping the VIP to the withdrawn director" "VIP web stops answering" on "$director" lvs-agent vip set web "only=[$standby]"
refused "leaving as the last able director" "VIP web stops answering" answer n "$director" leave

processes=$(agent-pids "$director")
on "$director" cp /etc/lvs-agent/agent.toml "$SCRATCH/agent.toml"
# restart_with SED_SCRIPT
restart_with() {
  sed "$1" "$SCRATCH/agent.toml" | on "$director" sh -c 'cat >/etc/lvs-agent/agent.toml'
  on "$director" lvs-agent restart --force
}
refused "a restart with an unknown key" "colour" restart_with '1i colour = 1'
refused "one with another name" 'node. is d9' restart_with 's/^node = .*/node = "d9"/'
refused "one with a foreign address" "10.0.0.99, which" restart_with 's/^address = .*/address = "10.0.0.99"/'
refused "one with a foreign API address" "listen needs" restart_with '$a [api]\nlisten = "10.0.0.99:7402"'
expect_eq "the agent's processes" "$(agent-pids "$director")" "$processes"
expect "a valid file is accepted" show_output restart_with '$a [api]\nlisten = "127.0.0.1:7402"'
expect "the agent's own port is not busy" show_output on "$director" lvs-agent restart --force

POLL=2 expect "the dead server expires" wait_until 150 not knows d1 r3
expect "an event reports why" eval 'on d1 lvs-agent events | grep -q remove_servers_after'
expect_eq "the pool" "$(pool)" "r1 r2"
