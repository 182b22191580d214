#!/bin/bash
# Script checks run as their own user without privileges, are decided by majority, are killed on
# timeout, and survive a worker restart. Unsafe scripts are not run. A checker that cannot run its
# script is named, and the others decide, even if only one is left.
# lab: --cluster none -- every probe starts a script
. "$(dirname "$0")/../../lib.sh"

# $BOARD/SERVER controls the script's behaviour for a server. The script records its environment in
# $BOARD.
BOARD=/run/script-check
mkdir -p $BOARD && chmod 1777 $BOARD
echo 'lvs-check:x:963:964::/nonexistent:/usr/sbin/nologin' >>/etc/passwd
check() { # HOST: prints its script
  cat <<SCRIPT
#!/bin/bash
note=$BOARD/$1.\$LVS_SERVER
[ -e \$note.env ] || { env | sort >\$note.env; cat /proc/self/status >\$note.status; echo "\$*" >\$note.args; cat /proc/self/oom_score_adj >\$note.oom; }
read -r what 2>/dev/null <$BOARD/\$LVS_SERVER
[ -e $BOARD/\$LVS_SERVER.$1 ] && read -r what <$BOARD/\$LVS_SERVER.$1
case \$what in
[0-9]*) exit "\$what" ;;
fail) echo && echo "replica is 40 s behind" && echo "and more" && exit 2 ;;
hang) sleep 1000 & echo \$! >>$BOARD/hangs.$1; echo "waits for an answer"; trap '' TERM; while :; do sleep 1000; done ;;
esac
exec 3<>/dev/tcp/\$LVS_ADDRESS/\$LVS_PORT && echo "all is well at \$EPOCHREALTIME"
SCRIPT
}
for host in d1 d2 r1 r2 r3; do
  setting $host '[scripts]' 'user = "lvs-check"'
  on $host sh -c 'chmod 755 /etc/lvs-agent && mkdir -p /etc/lvs-agent/checks && cat >/etc/lvs-agent/checks/check-web && chmod 755 /etc/lvs-agent/checks/check-web' < <(check $host)
done
sed -e 's/^type = "http"/type = "script"\nscript = "check-web"\nargs = ["--depth", "two words"]/' -e '/^path = /d' -e '/^status = /d' "$(dirname "$0")/../../cluster.toml" >"$SCRATCH/cluster.toml"

# Unacceptable users.
for user in root nobody-knows; do
  on r3 sed -i "s/^user = .*/user = \"$user\"/" /etc/lvs-agent/agent.toml
  refused "[scripts] user = $user" 'user.*useradd --system' on r3 lvs-agent run
done
on r3 sed -i 's/^user = .*/user = "lvs-check"/' /etc/lvs-agent/agent.toml
form-cluster "$SCRATCH/cluster.toml" || give_up "no cluster"
expect "the cluster serves with script checks" wait_until 20 serves
traffic 300

# Capabilities. The agent has bits 10, 12 and 13; the runner has 5, 6 and 7 (KILL, SETGID and
# SETUID).
rights() { sed -n 's/^\(CapEff\|CapPrm\|CapBnd\|NoNewPrivs\):\t//p' "$1" | tr '\n' ' '; }
pid() { agent-pids "$1" | awk -v which="$2" '$1 == which { print $2; exit }'; }
for host in d1 r1; do
  for which in guard worker; do
    expect_eq "rights of the $which on $host" "$(rights "/proc/$(pid $host $which)/status")" "0000000000003400 0000000000003400 0000000000003400 1 "
  done
  expect_eq "rights of the runner on $host" "$(rights "/proc/$(pid $host runner)/status")" "00000000000000e0 00000000000000e0 00000000000000e0 1 "
done
figure runner_rss_kb "$(awk '/^VmRSS:/ { print $2 }' "/proc/$(pid d1 runner)/status")"
figure runner_rss_of_its_own_kb "$(awk '/^RssAnon:/ { print $2 }' "/proc/$(pid d1 runner)/status")"
of_script() { awk -v key="$1:" '$1 == key { $1 = ""; print }' $BOARD/d1.r1.status; }
for line in 'Uid: 963 963 963 963' 'Gid: 964 964 964 964' 'CapEff: 0000000000000000' 'CapPrm: 0000000000000000' 'CapAmb: 0000000000000000' 'NoNewPrivs: 1'; do
  expect_eq "a script's ${line%%:*}" "$(of_script "${line%%:*}")" "${line#*:}"
done
expect_eq "its supplementary groups" "$(of_script Groups | tr -d ' ')" ""
expect_eq "its score when memory is short" "$(cat $BOARD/d1.r1.oom)" 0
expect_eq "its arguments" "$(cat $BOARD/d1.r1.args)" "--depth two words"
expect_eq "its environment" "$(grep -vE '^(PWD|OLDPWD|SHLVL|_)=' $BOARD/d1.r1.env | grep -v ^PATH= | tr '\n' ' ')" "LVS_ADDRESS=10.0.0.21 LVS_PORT=80 LVS_SERVER=r1 LVS_SERVICE=http "

vote() { status d1 ".services[0].servers[] | select(.name == \"$1\") | .votes[] | select(.observer == \"$2\") | .state + \" \" + .reason"; }
votes() { vote "$@" | grep -qE -- "$3"; }
is_out() { wait-pool "$1" d1 d2 --out --within 10; }
is_up() { [ "$(status d1 ".services[0].servers[] | select(.name == \"$1\") | .verdict == \"up\" and all(.votes[]; .state != \"down\")")" = true ]; }
# A pool that fails open takes a recovering server early, and drops it again when another returns.
is_in() { wait_until 40 is_up "$1" && wait-pool "$1" d1 d2 --within 40; }

# The script fails although the server keeps serving.
echo fail >$BOARD/r1
expect "r1 is isolated when its script fails" is_out r1
sleep 1
show_output on d2 lvs-agent status --verbose
expect "status shows the script's first line" grep -q 'exit 2: replica is 40 s behind' "$SCRATCH/last-output"
expect "status shows the check" grep -q 'script check-web --depth <redacted> every 1s' "$SCRATCH/last-output"
rm $BOARD/r1
expect "r1 is back when it passes" is_in r1
show_output on d1 lvs-agent check "$SCRATCH/cluster.toml" r1
expect "lvs-agent check runs it too" grep -qE '^http/r1 .* passed .* exit 0' "$SCRATCH/last-output"

# A shell's codes for a program that cannot be run are the checker's fault.
for code in 126 127; do
  echo $code >$BOARD/r1
  expect "exit $code: the checker is unable" wait_until 5 votes r1 d1 "^unable exit $code"
  sleep 3
  expect "exit $code: r1 stays in" both sends_to r1
done
rm $BOARD/r1

# A script that sets weights. Both directors use the median of the checkers' values.
weight() { on "$1" ipvsadm -Ln | awk -v server="$(address "$2"):80" '$1 == "->" && $2 == server { print $4 }'; }
weighs() { [ "$(weight "$1" "$2")" = "$3" ]; }
sed 's/^script = .*/&\ndynamic_weight = true/' "$SCRATCH/cluster.toml" >"$SCRATCH/weights.toml"
show_output on d1 lvs-agent apply "$SCRATCH/weights.toml"
expect "apply shows it" grep -q 'check.dynamic_weight (unset) -> true' "$SCRATCH/last-output"
expect "a script that exits with 0 keeps the configured weight" wait_until 10 both weighs r1 1
echo 12 >$BOARD/r1
expect "a code of 12 is weight 10 on both directors" wait_until 10 both weighs r1 10
show_output on r2 lvs-agent explain r1
expect "any node explains it" grep -qE 'weight +10 set by its health check, 1 in the cluster file' "$SCRATCH/last-output"
echo 52 >$BOARD/r1.d1
sleep 3
expect "one checker that differs changes nothing" both weighs r1 10
expect "its vote is visible" votes r1 d1 '^up weight 50'
restart() { stop-agent d2 && start-agent d2; }
expect "d2's agent is restarted" restart
expect "it has the script's weight" weighs d2 r1 10
expect "and again when it is up" wait_until 10 votes r1 d2 '^up weight 10'
# Until d2 has heard a third checker, its own result decides.
expect "both directors agree on the median again" wait_until 5 both weighs r1 10
rm $BOARD/r1.d1
for n in 1 2 3; do echo 2 >$BOARD/r$n; done
# The last server with traffic stays. Which one that is depends on the order of the probes.
one_is_left() { [ "$(for n in 1 2 3; do weight "$1" r$n; done | sort | tr '\n' ' ')" = "0 0 1 " ]; }
expect "with all weights at 0, one server stays in rotation" wait_until 10 both one_is_left
echo 1 >$BOARD/r1
expect "a code of 1 is down" wait_until 10 votes r1 d1 '^down exit 1'
expect "and gets no clients" wait_until 10 both weighs r1 0
rm $BOARD/r[123]
expect "r1 is back when the script exits with 0" is_in r1
show_output on d1 lvs-agent apply "$SCRATCH/cluster.toml"
expect "all servers are in rotation without weights of the check" wait_until 10 both sends_to_all

# A script that hangs.
echo hang >$BOARD/r2
expect "r2 is isolated when its script hangs" is_out r2
# The others can decide without d1, whose probes may be a whole interval behind theirs.
expect "the reason has the timeout and the script's output" wait_until 2 votes r2 d1 '^down timeout after 500 ms: waits for an answer$'
rm $BOARD/r2
expect "r2 is back when it passes" is_in r2
# The last checker may still be waiting for a run that hangs.
sleep 5
alive() { local child && for child in $(cat "$@"); do if [ -d "/proc/$child" ]; then echo "$child"; fi; done | wc -l; } # FILE…
figure scripts_that_hung "$(cat $BOARD/hangs.* | wc -l)"
expect_eq "children of scripts that hung, alive" "$(alive $BOARD/hangs.*)" 0

# A new worker uses the same runner.
runner=$(pid d1 runner)
worker=$(pid d1 worker)
kill -9 "$worker"
replaced() { local now && now=$(pid d1 worker) && [ -n "$now" ] && [ "$now" != "$worker" ]; }
expect "another worker runs on d1" wait_until 10 replaced
expect "it has scripts run" wait_until 20 votes r3 d1 '^up exit 0'
expect_eq "d1's runner" "$(pid d1 runner)" "$runner"
echo fail >$BOARD/r3
expect "r3 is isolated" is_out r3
expect "d1 reports why" wait_until 5 votes r3 d1 '^down exit 2: replica'
rm $BOARD/r3
expect "r3 is back" is_in r3

# A checker that cannot run the script abstains and reports why. The others decide.
decided_without_d2() { # NAME REASON
  expect "d2 reports that its script is $1" wait_until 10 votes r1 d2 "^unable .*/etc/lvs-agent/checks/check-web.*$2"
  expect "r1 stays in" sends_to d2 r1
  echo fail >$BOARD/r1
  expect "the others isolate r1" is_out r1
  rm $BOARD/r1
  expect "the others take r1 back" is_in r1
}
on d2 chmod g+w /etc/lvs-agent/checks/check-web
decided_without_d2 "not safe" 'is writable by users other than root: chmod go-w'
on d2 sh -c 'chmod g-w /etc/lvs-agent/checks/check-web && mv /etc/lvs-agent/checks/check-web /etc/lvs-agent/checks/elsewhere'
decided_without_d2 "missing" 'put the script there'
show_output on d1 lvs-agent status --verbose
expect "status names the checker that cannot run it" grep -qE 'd2 cannot run the check for [0-9a-z ]+: /etc/lvs-agent/checks/check-web does not exist' "$SCRATCH/last-output"
# If only one checker can run it, that one decides.
for host in r1 r3; do on $host mv /etc/lvs-agent/checks/check-web /etc/lvs-agent/checks/elsewhere; done
only_d1_checks() { votes r2 d1 '^up ' && votes r2 d2 '^unable ' && votes r2 r1 '^unable ' && votes r2 r3 '^unable '; }
expect "only d1 can check r2" wait_until 10 only_d1_checks
show_output on d1 lvs-agent explain r2
expect "explain reports that the others decide" grep -q 'd2: unable to run the check.*(not counted)' "$SCRATCH/last-output"
echo fail >$BOARD/r2
expect "d1 alone isolates r2" is_out r2
rm $BOARD/r2
expect "d1 alone takes r2 back" is_in r2
for host in d2 r1 r3; do on $host mv /etc/lvs-agent/checks/elsewhere /etc/lvs-agent/checks/check-web; done
expect "d2 checks again" wait_until 10 votes r1 d2 '^up exit 0'

# A dead runner is not restarted, and nothing else is affected.
mark
kill -9 "$(pid d2 runner)"
expect "d2 reports that its runner is gone" wait_until 10 votes r1 d2 '^unable the script runner has exited: restart the agent'
sleep 3
log=$LVS_LAB_LOG/d2.agent.log
expect_eq "errors logged about it" "$(tail -n +$((${MARK[$log]} + 1)) "$log" | grep -c 'script runner exited, script checks are unavailable')" 1
expect "all servers stay in rotation" both sends_to_all
undisturbed

# `plan` and `apply` warn about a director that has scripts turned off.
on d2 sed -i '/^\[scripts\]/,$d' /etc/lvs-agent/agent.toml
expect "d2's agent is restarted without [scripts]" restart
expect "d2 reports that scripts are off" wait_until 10 votes r1 d2 '^unable script checks are disabled on this node'
expect "d2 is reachable from d1" wait_until 10 sees_reachable d1 d2
for command in plan apply; do
  show_output on d1 lvs-agent $command "$SCRATCH/weights.toml"
  expect "$command warns about the checker that cannot run it" grep -q 'warning: service http: d2 cannot run its check script, so the other checkers decide alone' "$SCRATCH/last-output"
done

# When the guard exits, the runner and its scripts exit too.
echo hang >$BOARD/r1
sleep 2
runner=$(pid d1 runner)
expect "d1's agent stops" stop-agent d1
gone() { ! [ -d "/proc/$runner" ] && [ "$(alive $BOARD/hangs.d1)" = 0 ]; }
expect "its runner and scripts have exited" wait_until 5 gone
