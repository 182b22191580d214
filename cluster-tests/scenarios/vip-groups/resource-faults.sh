#!/bin/bash
# Units of [[resource]] that hang while starting or stopping never keep a VIP, or run without it.
# They follow maintenance, return after a crash, and stop with their group, which no standby takes.
# lab: --cluster none -- boots systemd twice
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/systemd.sh"

vips_alone >"$SCRATCH/cluster.toml"
form-cluster --hosts d1,d2,r1 "$SCRATCH/cluster.toml" || give_up "no cluster"

for host in d1 d2; do
  setting $host '[[resource]]' 'vip = "web"' 'units = ["db", "app"]' 'timeout = "12s"' \
    '[[hook]]' 'vip = "web"' 'user = "root"' 'on_change = "echo $3 >>/run/states"'
  boot $host || give_up "systemd does not run on $host"
  # Both units are daemons. They need as many seconds to start or stop as their files in /run say.
  # They are started more often than systemd's default limit allows.
  inside $host sh -e <<'SETUP'
cd /run/systemd/system
for name in db app; do
  echo 0 | tee /run/$name.start >/run/$name.stop
  printf '%s\n' '[Unit]' DefaultDependencies=no StartLimitIntervalSec=0 '[Service]' 'ExecStart=/bin/sleep 1000' \
    "ExecStartPre=/usr/bin/xargs -a /run/$name.start sleep" \
    "ExecStop=/usr/bin/xargs -a /run/$name.stop sleep" >$name.service
done
systemctl daemon-reload
systemctl start db app lvs-agent
SETUP
done

POLL=0.25
takes() { inside "$1" sh -c "echo $3 >/run/$2"; }
agent() { inside "$1" /run/lvs/lvs-agent "${@:2}"; }
units() { inside "$1" systemctl is-active db app | sed 's/failed/inactive/' | paste -sd' '; }
are() { [ "$(units "$1")" = "$2" ]; }
idle() { are "$1" 'inactive inactive'; }
serves_on() { holds "$1" && are "$1" 'active active'; }
settled_on() { serves_on "$1" && idle "$(other "$1")"; }
settled() { settled_on d1 || settled_on d2; }
all_fit() { [ "$(status r1 '.vips[0] | [(.could_hold | length), (.less_fit | length)] | @csv')" = 1,0 ]; }
ready() { wait_until 30 all_fit || give_up "the standby is not fit: $(less_fit r1)"; }

expect "the standby stops the units that it finds running" wait_until 30 settled
a=$(holder) && b=$(other "$a")

# The standby has just started, and waits only for a holder that it has heard of.
ready && sleep 2
started=$(inside "$a" systemctl show -P InvocationID app)
cut "$a" && sleep 2 && heal && sleep 3
expect_eq "the run of the unit after a gap of 2 s" "$(inside "$a" systemctl show -P InvocationID app)" "$started"
expect "the group has stayed" settled_on "$a"

# A package upgrade stops the units, and starts them again whether or not the VIP is still there.
ready && sleep 2
inside "$a" systemctl stop app
expect "the group leaves a stopped unit" wait_until 3 holds "$b"
inside "$a" systemctl start db app
expect "units that run on a standby are reported" wait_until 4 problem r1 'standby of VIP group web runs db'
expect "their start ends the penalty" wait_until 8 all_fit
inside "$a" systemctl stop db app
expect "the report ends with them" wait_until 12 not problem r1 'standby of VIP group'
b=$a && a=$(holder)

ready
takes "$b" app.start 1000
refused "a switchover whose units hang" "units have not started on $b" agent "$a" switchover web --wait --timeout 1s
expect "app hangs while it starts" wait_until 5 are "$b" 'active activating'
ready
on "$b" ip link set eth0 down
expect "a lost link ends the start with the failover wait" wait_until 4 idle "$b"
on "$b" ip link set eth0 up
expect "the other director runs the units" wait_until 10 settled_on "$a"

ready
show_output agent "$a" switchover web --wait --timeout 1s
expect "app hangs again" wait_until 5 are "$b" 'active activating'
ready
start back agent "$a" switchover web
expect "a switchover does not wait for the start" wait_until 4 settled_on "$a"
collect back
takes "$b" app.start 0

ready
expect "maintenance begins" show_output agent "$a" maintenance on "$a"
expect "the units follow" wait_until 10 settled_on "$b"

# The root runner of the killed agent is still stopping app when systemd starts the next agent.
takes "$b" app.stop 4
inside "$b" kill -9 "$(property "$b" MainPID)"
expect "a killed agent's units stop" wait_until 5 are "$b" 'active deactivating'
expect "they start again on the only director" wait_until 8 serves_on "$b"
expect "maintenance ends" show_output agent "$a" maintenance off "$a"
ready
expect "they still run" settled_on "$b"

takes "$b" app.stop 14
takes "$b" db.stop 6
takes "$a" app.start 3
expect "a switchover outlasts a unit that does not stop" show_output agent "$a" switchover web
expect "the units run when it returns" serves_on "$a"
takes "$a" app.start 0
expect "status names the unit" wait_until 5 problem r1 'unit app.*did not stop'

refused "a rename that would stop the units" 'names it in ..resource' agent "$a" vip set web name=www
sed 's/"web"/"www"/' "$SCRATCH/cluster.toml" >"$SCRATCH/renamed.toml"
expect "plan says that they would stop" grep -q 'units .* stop' <<<"$(agent "$a" plan - <"$SCRATCH/renamed.toml" 2>&1)"

ready
for host in d1 d2; do inside $host truncate -s 0 /run/states; done
expect "the group is removed" show_output agent "$a" vip remove web --yes
expect "its units stop" wait_until 10 both idle
has_stopped() { inside "$1" grep -q STOP /run/states; }
expect "both hooks get STOP" wait_until 5 both has_stopped
expect_eq "the states of the standby's hook" "$(inside "$b" cat /run/states | xargs)" STOP
