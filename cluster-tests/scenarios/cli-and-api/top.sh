#!/bin/bash
# `top` in tmux shows traffic, faults and events live, asks before it drains, enables or switches
# over, survives its agent, and restores the terminal.
# lab: --packages tmux:tmux
. "$(dirname "$0")/../../lib.sh"

export LC_ALL=C.UTF-8 POLL=0.5
tmux() { command tmux -S "$SCRATCH/tmux" -f /dev/null "$@"; }
screen() { tmux capture-pane -p; }
has() { screen | grep -qE -- "$1"; }
# shows NAME PATTERN [SECONDS]: waits for a line of the screen, and prints the screen if none matches.
shows() { if wait_until "${3:-10}" has "$2"; then verdict yes "$1"; else verdict no "$1" && screen; fi; }
press() { tmux send-keys "$@"; }
type_line() { tmux send-keys -l "$1" && press Enter; }
restored() { [ "$(tmux display -p '#{alternate_on}#{cursor_flag}')" = 01 ]; }

expect "the cluster serves" wait_until 20 serves
first=$(holder) && second=$(other "$first")
refused "top without a terminal" "needs a terminal" on d1 lvs-agent top
start probe on c probe http "http://$VIP/" --every 50 --for 200
start long on c probe tcp "$VIP:80" --connections 6 --every 1000 --for 200
tmux new-session -d -x 120 -y 30 "exec on $second env PS1='$ ' bash --norc"
type_line 'stty -g >/tmp/stty.before; lvs-agent top; echo "exit $?"'

shows "the health" '^OK: 5 nodes'
shows "the VIP group" "^> web +$VIP +active on $first"
shows "connections and rates of a server" '^ +r1 +10.0.0.21:80 +in +up +1 +[1-9][0-9]* +[1-9]' 20
screen

echo "== Drain and enable"
press Down Down d
shows "drain asks first" 'Drain http/r1\?'
press n
shows "another key cancels" 'cancelled: nothing was changed'
tmux set-buffer dy && tmux paste-buffer -p && sleep 2
expect "neither that nor pasted text drains" both sends_to r1
press d y
shows "the result" 'http/r1 is drained'
shows "the server's state" '^> +r1 .* drained'
shows "the event" 'server-maintained +http/r1'
expect "the kernel has weight 0" not sends_to "$first" r1
press e
shows "enable asks first" 'Enable http/r1\?'
expect "it is still drained" not sends_to "$first" r1
press y
expect "it is enabled" wait_until 10 both sends_to r1

echo "== Switchover"
press Home s
shows "switchover asks first" "Move VIP group web from $first"
expect "the VIP has not moved" holds "$first"
press y
shows "the result" "moved web from $first to $second"
shows "the new director" "web +$VIP +active on $second"
expect "the VIP has moved" holds "$second"
end probe long

echo "== A server fails"
crash-web r2
shows "its state" '^ +r2 .* out +down'
shows "the problem" '^WARNING: .*r2'
shows "the event" 'server-down +http/r2'
shows "it comes first" 'Services, problems first'
expect_eq "the first server" "$(screen | awk '/10.0.0.2[123]:80 +(in|out)/ { print $1; exit }')" r2
screen
press f
shows "a folded service names it" '\+ http .* down: r2'
expect "and hides its servers" not has '10.0.0.23:80'
press f
press / r 2 Enter
shows "the filter" 'Services, matching r2'
expect "it hides the other servers" not has '10.0.0.23:80'
press Enter
shows "the explanation" 'needs +.*report it up'
tmux resize-window -x 80 -y 24 && sleep 1 && screen
press Space && press Escape
shows "the table fits 80 columns" 'CONNS +NEW/S +IN/S +OUT/S'
tmux resize-window -x 30 -y 8
shows "a tiny terminal" 'top needs 60 columns'
tmux resize-window -x 120 -y 30

echo "== The agent stops"
stop-agent "$second"
shows "stale data is marked" '^STALE for [0-9]+s: the agent is not running'
press End d y
shows "an action reports its error" '^error: the agent is not running'
start-agent "$second"
shows "it recovers" '^(OK|WARNING): ' 30

echo "== Leaving"
press q
shows "q exits with 0" '^exit 0'
expect "the screen and cursor are restored" restored
type_line 'clear; lvs-agent top http/r3; echo "exit $?"; stty -g | cmp - /tmp/stty.before && echo "modes kept"'
shows "a name narrows it" 'http +tcp port 80 +1/1 in'
pkill -TERM -P "$(tmux display -p '#{pane_pid}')" -x lvs-agent
shows "SIGTERM restores the terminal's modes" '^modes kept'
expect "and its screen" restored
type_line 'lvs-agent top'
shows "it runs again" 'VIP groups'
pid=$(pgrep -P "$(tmux display -p '#{pane_pid}')" -x lvs-agent)
tmux kill-server
gone() { ! kill -0 "$1" 2>/dev/null || grep -q '^State:.Z' "/proc/$1/status"; }
expect "it ends with its terminal" wait_until 5 gone "${pid:?}"

expect_eq "top --json" "$(on d1 lvs-agent top --json | head -n 2 | jq -r '[.status.self, (.events | type)] | join(" ")' | xargs)" "d1 array d1 array"
