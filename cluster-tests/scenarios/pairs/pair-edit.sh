#!/bin/bash
# Under systemd, `restart` loads new tracks, listeners and hooks without moving the VIP or breaking a
# connection.
# lab: --cluster none --real-servers 1
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/pair.sh"
. "$(dirname "$0")/../../lib/systemd.sh"

agent() { inside d1 /run/lvs/lvs-agent "$@"; }
restarted() { agent restart --json | jq -r .restarted; }
edit() { on d1 sed -i "$1" /etc/lvs-agent/agent.toml; }
calls_are() { [ "$(inside d1 cat /run/calls | xargs)" = "$1" ]; }
track_passes() { [ "$(status d2 ".nodes[0].tracks.$1.state")" = passing ]; }
both own_web && both setting "$(guide_track)"
form_pair < <(guide_file)
boot d1 lvs-agent.service || give_up "systemd does not run"
POLL=1
wait_until 30 can_fail_over d2 && agent switchover web --to d1 && sleep 3 || give_up "d1 does not take the VIP"

start open on c probe tcp "$VIP:7" --connections 4 --every 200 --for 120
setting d1 '[[track]]' 'name = "echo"' 'type = "tcp"' 'port = 7' '[http]' 'listen = "127.0.0.1:9400"'
expect_eq "restarted for a track" "$(restarted)" worker
sleep 4
expect "the listener responds" on d1 curl -sf -o /dev/null http://127.0.0.1:9400/metrics
expect "the new track passes" track_passes echo

setting d1 '[[hook]]' 'vip = "web"' 'user = "root"' 'on_master = "echo first >>/run/calls"'
expect_eq "restarted for the first hook" "$(restarted)" worker
expect "the hook runs" wait_until 10 calls_are first

edit 's|^\[\[hook]]|&\nvip = "web"\nuser = "root"\non_stop = "echo second >>/run/calls"\n&|'
expect_eq "restarted for a hook in front of it" "$(restarted)" worker
sleep 4
expect "the first hook is not repeated" calls_are first

setting d1 '[[track]]' 'name = "own"' 'type = "command"' 'command = "true"' 'user = "nobdy"'
expect "a mistyped user is refused" grep -q nobdy <(agent restart 2>&1 >/dev/null)
end open && collect open
expect_eq "open connections" "$(value alive "$LINE")" 4
expect "d1 has the VIP" holds d1

edit s/second/third/
agent withdraw
expect "a hook runs as it was at the last restart" wait_until 10 calls_are "first second"
edit s/nobdy/nobody/
expect_eq "restarted after that withdrawal" "$(restarted)" all
wait_until 30 can_fail_over d2 && agent switchover web --to d1 && sleep 3 || give_up "d1 does not take the VIP back"
edit 's/command = "true"/command = "exit 0"/'
expect_eq "restarted for an edit of that command" "$(restarted)" worker
sleep 4
expect "its track passes" track_passes own
expect "d1 still has the VIP" holds d1
expect_eq "restarted without an edit" "$(restarted)" all
