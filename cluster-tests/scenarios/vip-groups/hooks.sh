#!/bin/bash
# Hooks and the FIFO report states, servers and quorum as keepalived does for the same faults.
# Command lines serve as tracks and checks, and the cluster file cannot choose what they run.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"

# The agent on d1 and keepalived on d2 each serve a VIP of their own.
BOARD=/run/hooks
mkdir -p $BOARD
printf '%s\n' '#!/bin/sh' 'file=$1 && shift' "echo \"\$*\" >>$BOARD/\$file" >$BOARD/note
chmod 755 $BOARD/note
setting d1 "$(
  cat <<FILE
[[command]]
name = "responds"
command = 'test ! -e $BOARD/down.\$LVS_SERVER && test "\$(id -u)" = 0'
user = "root"
[[track]]
name = "unbroken"
type = "command"
command = 'test ! -e $BOARD/broken && test "\$(id -un)" = nobody'
user = "nobody"
interval = "500ms"
[[hook]]
vip = "web"
on_master = "$BOARD/note d1.state master"
on_backup = "$BOARD/note d1.state backup"
on_fault = "$BOARD/note d1.state fault"
on_stop = "$BOARD/note d1.state stop"
on_change = '$BOARD/note d1.change "\$@"'
user = "root"
[[hook]]
service = "http"
on_up = "$BOARD/note d1.quorum up"
on_down = "$BOARD/note d1.quorum down"
user = "root"
[[hook]]
service = "http"
server = "r1"
on_up = "$BOARD/note d1.server up"
on_down = "$BOARD/note d1.server down; echo cannot page; exit 3"
user = "root"
[[notify]]
fifo = "$BOARD/d1.fifo"
lines = ["lvs"]
FILE
)"
cat >"$SCRATCH/cluster.toml" <<FILE
[[vip]]
name = "web"
addresses = ["10.0.0.100"]
interface = "eth0"
vrrp = { vrid = 51, priorities = { d1 = 100 } }
[[service]]
name = "http"
vip = "web"
port = 80
quorum = 2
vip_probe = false
check = { type = "script", script = "responds", in_path = false }
server = [{ name = "r1", address = "10.0.0.21", agentless = true }, { name = "r2", address = "10.0.0.22", agentless = true }]
[[service]]
name = "marked"
vip = "web"
mark = 7
vip_probe = false
check = { type = "script", script = "responds", port = 80, in_path = false }
server = [{ name = "r1", address = "10.0.0.21", agentless = true }]
FILE

on d1 chmod 666 /etc/lvs-agent/agent.toml
refused "an agent.toml that others can write" 'chmod go-w' on d1 lvs-agent run
on d1 chmod 644 /etc/lvs-agent/agent.toml

for host in d1 d2; do
  mkfifo $BOARD/$host.fifo
  cat <>$BOARD/$host.fifo >$BOARD/$host.lines &
done
server() { printf '%s\n' "real_server $(address "$1") $2 {" "${@:3}" 'MISC_CHECK {' "misc_path \"/usr/bin/test ! -e $BOARD/down.$1\"" '}' '}'; }
{
  printf '%s\n' 'global_defs {' 'script_user root' "lvs_notify_fifo $BOARD/d2.fifo" '}'
  printf '%s\n' 'vrrp_script unbroken {' "script \"/usr/bin/test ! -e $BOARD/broken\"" 'interval 1' '}'
  printf '%s\n' 'vrrp_instance web {' 'interface eth0' 'virtual_router_id 52' 'priority 100' 'virtual_ipaddress {' 10.0.0.101 '}' 'track_script {' unbroken '}'
  for state in master backup fault stop; do echo "notify_$state \"$BOARD/note d2.state $state\""; done
  printf '%s\n' "notify \"$BOARD/note d2.change\"" '}'
  printf '%s\n' 'virtual_server 10.0.0.101 80 {' 'delay_loop 1' 'lb_kind DR' 'protocol TCP' 'quorum 2' \
    "quorum_up \"$BOARD/note d2.quorum up\"" "quorum_down \"$BOARD/note d2.quorum down\""
  server r1 80 "notify_up \"$BOARD/note d2.server up\"" "notify_down \"$BOARD/note d2.server down\""
  server r2 80
  printf '%s\n' '}' 'virtual_server fwmark 7 {' 'delay_loop 1' 'lb_kind DR'
  server r1 0
  echo '}'
} | keepalived_run d2
form-cluster --hosts d1 "$SCRATCH/cluster.toml" || give_up "no cluster"

noted() { paste -sd, "$BOARD/$1.$2" 2>/dev/null; }
last_is() { [ "$(tail -n 1 "$BOARD/$1.$2" 2>/dev/null)" = "$3" ]; }
# lines HOST: prints its FIFO's lines since the last `fifo_mark`, with one VIP for both hosts.
declare -A SEEN
fifo_mark() { for host in d1 d2; do SEEN[$host]=$(wc -l <$BOARD/$host.lines); done; }
lines() { tail -n +$((SEEN[$1] + 1)) "$BOARD/$1.lines" | sed 's/10.0.0.101/10.0.0.100/' | sort | paste -sd,; }
has_lines() { [ "$(lines "$1" | tr , '\n' | wc -l)" -ge 4 ]; }

expect "both become MASTER" wait_until 20 both last_is state master
expect "both have the quorum" wait_until 10 both last_is quorum up
expect "the FIFO has the first state" wait_until 5 grep -qxF 'VS [10.0.0.100]:tcp:80 UP' $BOARD/d1.lines
expect "lvs-agent check runs the command" show_output on d1 lvs-agent check "$SCRATCH/cluster.toml"

fifo_mark
touch $BOARD/down.r1
expect "both report the failure" wait_until 10 both has_lines
expect_eq "the lines for a failed server" "$(lines d1)" "$(lines d2)"
expect "status reports the failed hook" wait_until 5 problem d1 'server http/r1 failed in `on_down`: exit 3: cannot page'

# A new worker repeats no command.
worker() { agent-pids d1 | awk '$1 == "worker" { print $2 }'; }
expect "the worker is killed" kill -9 "$(worker)"
sleep 4
fifo_mark
rm $BOARD/down.r1
expect "both report the recovery" wait_until 10 both has_lines
expect_eq "the lines for a recovered server" "$(lines d1)" "$(lines d2)"

touch $BOARD/broken
expect "a failing command track means FAULT" wait_until 10 both last_is state fault
rm $BOARD/broken
expect "both return" wait_until 30 both last_is state master

# Arguments from the cluster file never reach a command.
sed "s|script = \"responds\"|&, args = [\"; touch $BOARD/injected\"]|" "$SCRATCH/cluster.toml" >"$SCRATCH/args.toml"
refused "a command check with args" 'takes no .args' on d1 lvs-agent check "$SCRATCH/args.toml"

stop-agent d1
kill "$(keepalived_pid d2)"
expect "both run the command for STOP" wait_until 10 both last_is state stop
wait_until 5 both last_is change 'INSTANCE web STOP 100'
for log in state change quorum server; do expect_eq "the commands for $log" "$(noted d1 $log)" "$(noted d2 $log)"; done
