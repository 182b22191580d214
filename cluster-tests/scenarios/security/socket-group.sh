#!/bin/bash
# `socket_group` gives a group read-only access to the socket, also under the systemd unit. An
# unknown group does not stop the agent.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/systemd.sh"

expect "the cluster serves" wait_until 20 serves
echo 'lvs-monitor:x:4242:' >>/etc/group
on d1 sed -i '1i socket_group = "lvs-monitor"' /etc/lvs-agent/agent.toml
on d2 sed -i '1i socket_group = "lvs-misspelt"' /etc/lvs-agent/agent.toml
boot d1 lvs-agent.service && wait_until 30 says d1 ' of cluster ' || give_up "the unit does not start"
expect "the cluster serves again" wait_until 20 serves

as() { inside d1 setpriv --reuid 4000 "$1" "$2" "$3" /run/lvs/lvs-agent "${@:4}"; }
member() { as --regid 4000 --groups=4242 "$@"; }
inside d1 chmod 755 /run/lvs /run/lvs/lvs-agent
exit_of() { show_output "$@" >&2; echo $?; }

for command in status health events stats export 'explain web' 'node list' 'ipvs list --all'; do
  expect "a member may run $command" wait_until 10 eval "member $command >/dev/null"
done
expect "the group may be the primary one" show_output as --regid 4242 --clear-groups health
for command in 'drain r1' switchover 'token create' 'token list' 'identity list' 'backup /tmp/backup' withdraw 'leave --yes'; do
  # shellcheck disable=SC2086
  expect_eq "exit code of a member's $command" "$(exit_of member $command)" 5
  expect "the reason" grep -q "user 4000 has read-only access" "$SCRATCH/last-output"
done
expect_eq "exit code for another user" "$(exit_of as --regid 4000 --clear-groups status)" 3
expect "the message names the setting" grep -q socket_group "$SCRATCH/last-output"
expect "nothing has changed" serves

sed 's/^type = "http"/&\nheaders = { authorization = "hunter2" }/' "$LVS_LAB_CLUSTER" | show_output inside d1 /run/lvs/lvs-agent apply -
expect_eq "passwords in root's export" "$(inside d1 /run/lvs/lvs-agent export | grep -c hunter2)" 1
expect_eq "passwords in a member's export" "$(member export | grep -c hunter2)" 0
for command in 'history --diff' diff 'export --revision 2' 'plan -' 'status --json'; do
  expect "a member's $command" eval "member $command <'$LVS_LAB_CLUSTER' >'$SCRATCH/shown'"
  expect "shows no password" not grep hunter2 "$SCRATCH/shown"
done

inside d1 systemctl restart lvs-agent
expect "access outlasts a restart" wait_until 20 eval 'member status >/dev/null'

mark
stop-agent d2 && start-agent d2
expect "an agent with an unknown group runs" wait_until 20 answers d2
expect "and logs the fix" logged 'groupadd --system lvs-misspelt' d2
expect_eq "the mode of its socket" "$(on d2 stat -c %a /run/lvs-agent/agent.sock)" 600
inside d1 systemctl stop lvs-agent

stop-agent d2
on d2 sed -i '/^data_dir/d' /etc/lvs-agent/agent.toml
on d2 sed -i '1i data_dir = "/var/lib/lvs-agent/new"' /etc/lvs-agent/agent.toml
start-agent d2
wait_until 10 on d2 test -e /var/lib/lvs-agent/new/guard.lock
expect_eq "the mode of a data directory that the agent creates" "$(on d2 stat -c %a /var/lib/lvs-agent/new)" 700
