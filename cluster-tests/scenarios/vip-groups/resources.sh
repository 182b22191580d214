#!/bin/bash
# Under the packaged unit, systemd units start in order on the active director and stop before it
# gives the VIP up. Commands for root run outside the sandbox, and a ping track moves the VIP.
# lab: --cluster none --packages killall:psmisc -- boots systemd twice, and moves slow units eight times
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/systemd.sh"

GATEWAY=10.0.0.1
on c ip addr add $GATEWAY/24 dev eth0
# With a wait, a killed agent would be back before its standby takes over.
vips_alone | sed '/^interface = /a failover_wait = "0s"' >"$SCRATCH/cluster.toml"
form-cluster --hosts d1,d2,r1 "$SCRATCH/cluster.toml" || give_up "no cluster"

on d1 cat /etc/lvs-agent/agent.toml >"$SCRATCH/disk.toml"
printf '%s\n' '[[resource]]' 'vip = "web"' 'units = ["srv-data.mount"]' >>"$SCRATCH/disk.toml"
refused "a shared disk" 'needs fencing' lvs-agent validate "$SCRATCH/disk.toml"

for host in d1 d2; do
  setting $host '[[resource]]' 'vip = "web"' 'units = ["db", "app"]' \
    '[[track]]' 'name = "gateway"' 'type = "ping"' "addresses = [\"10.0.0.2\", \"$GATEWAY\"]" \
    '[[track]]' 'name = "proxy"' 'type = "command"' 'command = "killall -0 proxy"' 'user = "root"' \
    '[[hook]]' 'vip = "web"' 'user = "root"' 'on_stop = "sleep 2; touch /run/stopped"' \
    'on_master = "systemctl start hooked && grep -E \"^(CapBnd|NoNewPrivs|Seccomp):\" /proc/self/status >/run/privileges"'
  boot $host || give_up "systemd does not run on $host"
  # Each unit logs when it has started or stopped, and whether the VIP was there.
  inside $host sh -e <<SETUP
cat >/run/note <<'NOTE'
#!/bin/sh
[ ! -e "/run/fails.\$1.\$2" ] || exit 1
sleep \$3
echo "\$(date +%s%3N) $host:\$1:\$2:\$(ip -o addr | grep -c ' $VIP/')" >>/run/units
NOTE
chmod +x /run/note && touch /run/units && cp /bin/sleep /run/proxy
cd /run/systemd/system
unit() { name=\$1 && shift && printf '%s\n' '[Unit]' DefaultDependencies=no '[Service]' "\$@" >\$name.service; }
unit db Type=oneshot RemainAfterExit=yes 'ExecStart=/run/note db start 0.5' 'ExecStop=/run/note db stop 0'
unit app Type=oneshot RemainAfterExit=yes 'ExecStart=/run/note app start 0' 'ExecStop=/run/note app stop 4'
unit hooked 'ExecStart=/bin/sleep 1000'
unit proxy User=nobody 'ExecStart=/run/proxy 1000'
systemctl daemon-reload
systemctl start proxy lvs-agent
SETUP
done

unit_log() { for host in d1 d2; do inside $host cat /run/units; done | sort -sn | awk '{ print $2 }' | paste -sd' '; }
forget() { for host in d1 d2; do inside $host truncate -s 0 /run/units; done; }
runs() { inside "$1" systemctl is-active -q "$2"; }
settled_on() { holds "$1" && runs "$1" app && ! runs "$(other "$1")" db; }
settled() { settled_on d1 || settled_on d2; }
all_fit() { [ "$(status r1 '.vips[0] | [(.could_hold | length), (.less_fit | length)] | @csv')" = 1,0 ]; }
# moves WHAT CMD…: expects CMD to move the group, with the units stopped while the VIP is still there.
moves() {
  POLL=0.5 wait_until 30 all_fit || give_up "before $1: $(less_fit r1)"
  from=$(holder) && to=$(other "$from")
  forget
  "${@:2}"
  POLL=0.5 wait_until 30 settled_on "$to"
  expect_eq "the order for $1" "$(unit_log)" "$from:app:stop:1 $from:db:stop:1 $to:db:start:1 $to:app:start:1"
}

expect "the units run on the active director only" wait_until 40 settled
active=$(holder)
expect "a root hook starts a unit" wait_until 5 runs "$active" hooked
expect_eq "its restrictions" "$(inside "$active" cat /run/privileges | xargs)" "$(inside "$active" grep -E '^(CapBnd|NoNewPrivs|Seccomp):' /proc/1/status | xargs)"
expect_eq "the guard's capabilities" "$(inside "$active" sed -n 's/^CapBnd:\t//p' "/proc/$(property "$active" MainPID)/status")" 0000000000003400

switch() { expect "switchover succeeds" show_output inside "$to" /run/lvs/lvs-agent switchover web; }
moves "a switchover" switch

lose_gateway() { on "$from" ip route add blackhole $GATEWAY; }
moves "a lost gateway" lose_gateway
on "$from" ip route delete $GATEWAY

# `killall -0` needs root to see the other user's process.
lose_proxy() { inside "$from" systemctl stop proxy; }
moves "a failing root track" lose_proxy
inside "$from" systemctl start proxy

stop() { inside "$from" systemctl stop lvs-agent; }
moves "a stopped agent" stop
expect_eq "its result" "$(property "$from" Result)" success
expect "on_stop outlasts the agent" wait_until 5 inside "$from" test -e /run/stopped
inside "$from" systemctl start lvs-agent

# A new worker leaves the units alone.
POLL=0.5 wait_until 30 all_fit
active=$(holder) && standby=$(other "$active")
forget
inside "$active" kill -9 "$(inside "$active" pgrep -f 'lvs-agent worker')"
sleep 7
expect_eq "changes after a worker restart" "$(unit_log)" ''

inside "$active" kill -9 "$(property "$active" MainPID)"
expect "a killed agent's units stop" wait_until 20 settled_on "$standby"

POLL=0.5 wait_until 30 all_fit
inside "$active" touch /run/fails.app.start
show_output inside "$active" /run/lvs/lvs-agent switchover web
has_failed() { less_fit r1 | grep -q "^$active 1 unit app did not start"; }
expect "a unit that fails to start degrades the director" wait_until 10 has_failed
expect "the group goes back" wait_until 20 settled_on "$standby"

# Restarts forget the failed start.
inside "$active" sh -c 'rm /run/fails.app.start && systemctl restart lvs-agent'
stop_by_hand() { sleep 3 && inside "$from" systemctl stop app; }
moves "a unit that stops by itself" stop_by_hand
inside "$from" sh -c 'rm /run/systemd/system/db.service && systemctl daemon-reload && systemctl restart lvs-agent'
lacks_unit() { less_fit r1 | grep -q "^$from 1 unit db could not start (not-found)"; }
POLL=0.5 expect "a standby without a unit is degraded before any failover" wait_until 30 lacks_unit
