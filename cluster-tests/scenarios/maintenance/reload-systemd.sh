#!/bin/bash
# On an only director, `systemctl reload` loads a first script, hook and unit, and fails for a bad
# file. Neither it nor a `restart` for an edit takes the VIP down.
# lab: --cluster none --real-servers 1
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/systemd.sh"

agent() { inside d1 /run/lvs/lvs-agent "$@"; }
edit() { on d1 sed -i "$1" /etc/lvs-agent/agent.toml; }
reload() { show_output inside d1 systemctl reload lvs-agent; }
track_passes() { [ "$(agent status --json | jq -r ".nodes[0].tracks.$1.state")" = passing ]; }
unit_runs() { inside d1 systemctl is-active --quiet "$1"; }

vips_alone | on d1 sh -c 'mkdir /etc/lvs-agent/cluster.d && cat >/etc/lvs-agent/cluster.d/web.toml'
setting d1 'cluster_file = "/etc/lvs-agent/cluster.d"'
start web on d1 web d1 80
boot d1 lvs-agent.service && wait_until 20 active d1 && agent init >/dev/null || give_up "no agent under systemd"
inside d1 sh -e <<'SETUP'
cd /run/systemd/system
printf '%s\n' '[Unit]' DefaultDependencies=no '[Service]' 'ExecStart=/bin/sleep 1000' | tee app.service >db.service
systemctl daemon-reload
SETUP
expect "the folder is applied" wait_until 20 serves_client
expect "nothing runs outside the sandbox" not inside d1 pgrep -f root-runner
guard=$(property d1 MainPID)
traffic 120

setting d1 '[[track]]' 'name = "own"' 'type = "command"' 'command = "true"' 'user = "nobody"' 'timeout = "5s"' \
  '[[hook]]' 'vip = "web"' 'user = "root"' 'on_master = "echo master >>/run/calls"' \
  '[[resource]]' 'vip = "web"' 'units = ["app"]'
edit '1i socket_group = 65534'
expect "the unit reloads" reload
expect "the track passes" wait_until 10 track_passes own
expect "the resource starts" wait_until 10 unit_runs app
expect_eq "the socket's mode" "$(inside d1 stat -c %a /run/lvs-agent/agent.sock)" 660
edit '1d; s/"app"/"db"/'
expect "it reloads again" reload
expect "the new unit starts" wait_until 10 unit_runs db
expect_eq "the socket's mode without a group" "$(inside d1 stat -c %a /run/lvs-agent/agent.sock)" 600

edit 's/"nobody"/"nobdy"/'
expect "a mistyped user fails the reload" not reload
expect "status names it" grep -q nobdy <(agent status)
edit 's/"nobdy"/"nobody"/; s/"own"/"old"/'
on d1 touch -d 2001-01-01 /etc/lvs-agent/agent.toml
expect_eq "restarted for a file with an old date" "$(agent restart --json | jq -r .restarted)" worker
expect "its track passes" wait_until 10 track_passes old
expect "the unit outlasts the worker" unit_runs db
expect_eq "calls of the hook" "$(inside d1 cat /run/calls)" master
expect_eq "the guard" "$(property d1 MainPID)" "$guard"
undisturbed

inside d1 systemctl stop lvs-agent
expect "the added unit stops with the agent" not unit_runs db
expect "the removed unit is left as it is" unit_runs app

inside d1 sh -e <<'SETUP'
printf '%s\n' '[Service]' ExecStart= 'ExecStart=/run/lvs/lvs-agent run --socket /run/lvs-agent/other.sock' \
  >/run/systemd/system/lvs-agent.service.d/socket.conf
systemctl daemon-reload
systemctl start lvs-agent
SETUP
expect "the unit reloads an agent to which a drop-in gives another socket" reload
