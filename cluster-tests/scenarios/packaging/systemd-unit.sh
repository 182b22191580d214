#!/bin/bash
# The systemd unit on a director and a real server: the node serves, has only the privileges that it
# needs, and a hung guard is restarted.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/systemd.sh"

expect "the cluster serves at first" wait_until 20 serves
# d1 runs check scripts. This one fails, to report its privileges in the reason.
setting d1 '[scripts]' 'user = "nobody"'
on d1 sh -c 'chmod 755 /etc/lvs-agent && mkdir -p /etc/lvs-agent/checks && cat >/etc/lvs-agent/checks/privileges && chmod 755 /etc/lvs-agent/checks/privileges' <<'SCRIPT'
#!/bin/sh
echo $(id -u) $(sed -n 's/^\(CapEff\|NoNewPrivs\|Seccomp\):\t//p' /proc/self/status) $(cat /proc/self/oom_score_adj) $(ulimit -l) $(ulimit -r)
exit 1
SCRIPT
for host in d1 r1; do
  expect "systemd runs on $host" boot $host lvs-agent.service
  expect "lvs-agent is active on $host" wait_until 30 active $host
  active $host || give_up "it is not: $(inside $host systemctl status lvs-agent --no-pager; inside $host tail -n 20 /run/lvs/log)"
  expect "its status reports that it is in the cluster ($(property $host StatusText))" wait_until 20 says $host ' of cluster '
done

# Undo the earlier agent's changes, so that the agent in the unit must make them again.
on r1 bash -c 'echo 0 >/proc/sys/net/ipv4/conf/all/arp_ignore'
on r1 ip addr del "$VIP/32" dev lo
on d1 ipvsadm -C
silent() { [ "$(on r1 cat /proc/sys/net/ipv4/conf/all/arp_ignore)" = 1 ]; }
expect "r1 answers no ARP for the VIP" wait_until 20 silent
expect "r1 has the VIP on lo" wait_until 20 vip_on_lo r1
expect "all servers are in both directors' tables" wait_until 20 both sends_to_all

# As the standby, d1 probes the service through the VIP from within the unit.
holds d2 || show_output on d2 lvs-agent switchover web --to d2 --wait
probed() { [ "$(status d2 '.services[0].vip_probe | "\(.state) \(.probers[0])"')" = "passing d1" ]; }
expect "the VIP probe of d1 passes" wait_until 20 probed

# d1 takes the VIP: addresses, announcements, IPVS, all within the unit.
start probe on c probe http "http://$VIP/" --every 10 --for 10
sleep 1
if holds d2; then stop-agent d2; fi
expect "d1 holds the VIP" wait_until 10 holds d1
expect "its status reports it" wait_until 5 says d1 'active for 1 of 1 VIP groups: web'
collect probe
expect_ge answered "$(value ok "$LINE")" 1
expect_le failed "$(value failed "$LINE")" 30

# Capabilities: guard and worker have NET_BIND_SERVICE (10), NET_ADMIN (12) and NET_RAW (13). The
# script runner has KILL (5), SETGID (6) and SETUID (7).
of_runner=$'00000000000000e0 00000000000000e0 1 2 \n'
for host in d1 r1; do
  rights=$(inside $host bash -c 'for pid in $(pgrep -x lvs-agent); do sed -n "s/^\(CapEff\|CapBnd\|NoNewPrivs\|Seccomp\):\t//p" /proc/$pid/status | tr "\n" " "; echo; done' | sort -u)
  [ $host = d1 ] || of_runner=
  expect_eq "rights on $host" "$rights" "${of_runner}0000000000003400 0000000000003400 1 2 "
done
# The other checkers run no scripts, so only d1's own vote is inspected.
sed -e 's/^type = "http"/type = "script"\nscript = "privileges"/' -e '/^path = /d' -e '/^status = /d' "$LVS_LAB_CLUSTER" >"$SCRATCH/scripts.toml"
applied() { show_output inside d1 /run/lvs/lvs-agent apply - <"$1"; }
expect "a script check is applied" applied "$SCRATCH/scripts.toml"
script_vote() { inside d1 /run/lvs/lvs-agent status --json | jq -r '.services[0].servers[0].votes[] | select(.observer == "d1") | .state + " " + .reason'; }
script_has_run() { script_vote | grep -q '^down exit 1: '; }
expect "d1 runs the script" wait_until 20 script_has_run
expect_eq "the script's privileges" "$(script_vote | sed 's/^down exit 1: //')" "65534 0000000000000000 1 2 0 8192 0"
expect "the web check is applied again" applied "$LVS_LAB_CLUSTER"
expect "d1 sends to all servers again" wait_until 20 sends_to_all d1
guard=$(property d1 MainPID)
expect_eq "scheduling of the guard" "$(inside d1 ps -o cls= -p "$guard" | tr -d ' ')" FF
expect "its memory is locked" inside d1 grep -q 'VmLck:.*[1-9]' "/proc/$guard/status"

# The watchdog kills and restarts a hung guard, and the node rejoins.
inside d1 kill -STOP "$guard"
restarted() { [ "$(property d1 NRestarts)" -ge 1 ] && active d1; }
expect "the watchdog starts a guard again that hangs" wait_until 40 restarted
figure restart_after_hang_ms "$WAITED"
expect "it is a member again" wait_until 20 says d1 ' of cluster '
for host in d1 r1; do inside $host cat /run/lvs/log >"$SCRATCH/unit.$host.log"; done
expect "the log has no permission errors" not grep -hE 'Operation not permitted|Permission denied|EPERM' "$SCRATCH"/unit.*.log
inside d1 mount --bind /bin/false /bin/kill
expect "a reload needs no /bin/kill" inside d1 systemctl reload lvs-agent
inside d1 umount /bin/kill

# A unit can be active without a worker that responds. An upgrade must not report it as serving.
inside r1 rm /run/lvs-agent/agent.sock
inside r1 sh -c "PATH=/run/lvs:\$PATH; $(<"${unit%/debian/*}/lifecycle.sh")
policy_forbids() { false; } # the host may have a policy-rc.d
restart_safely" >"$SCRATCH/upgrade" 2>&1
cat "$SCRATCH/upgrade"
expect "an upgrade reports that no agent responds" grep -q 'no agent responds' "$SCRATCH/upgrade"

inside d1 systemctl stop lvs-agent
expect_eq "its result after stop" "$(property d1 Result)" success
[ $BROKEN = 0 ] || tail -n 40 "$SCRATCH"/unit.*.log "$SCRATCH"/systemd.*.log
