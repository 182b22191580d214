#!/bin/bash
# A NAT director that cannot record its sysctls still turns forwarding on. One that cannot turn it on
# gives up the VIP, and the last such director is reported as critical.
. "$(dirname "$0")/../../lib.sh"

RECORD=/var/lib/lvs-agent/former-settings.json SWITCH=/proc/sys/net/ipv4/ip_forward
sed 's/^forward = .*//; s/^\[\[service\]\]/&\nforward = "nat"/' "$LVS_LAB_CLUSTER" >"$SCRATCH/nat.toml"
on d1 lvs-agent apply --yes "$SCRATCH/nat.toml" >/dev/null 2>&1 || give_up "the configuration is not applied"
forwards() { [ "$(on "$1" cat $SWITCH)" = 1 ]; }
wait_until 10 both forwards && wait_until 10 serves_client || give_up "NAT does not work"
active=$(holder) standby=$(other "$(holder)")

# As after a reboot, the switch is off and there is no record of its original value. A directory in
# the place of the temporary file makes writes fail, as a disk does that has no room for a new file.
stop-agent "$standby"
on "$standby" sh -c "echo 0 >$SWITCH; rm $RECORD; mkdir $RECORD.new"
start-agent "$standby"
expect "without its record, $standby forwards" wait_until 10 forwards "$standby"
on "$standby" rmdir $RECORD.new
expect "it saves the record once it can" wait_until 5 on "$standby" grep -qs ip_forward $RECORD
wait_until 20 fitness_is "$active" "" || give_up "$standby does not recover"

# lock DIRECTOR: its worker finds the switch off and read-only.
echo 0 >"$SCRATCH/off"
lock() {
  local worker
  worker=$(agent-pids "$1" | sed -n 's/^worker //p')
  nsenter -t "$worker" -m -n sh -c "mount --bind $SCRATCH/off $SWITCH && mount -o remount,bind,ro $SWITCH" || give_up "no read-only sysctl"
}
lock "$active"
expect "the VIP leaves a director that cannot forward" wait_until 10 holds "$standby"
expect "clients are served" wait_until 2 serves_client
lock "$standby"
is_critical() { [ "$(status "$(holder)" 'any(.conditions[]; .code == "kernel_not_programmed" and .severity == "critical")')" = true ]; }
expect "without a better director, that is critical" wait_until 10 is_critical
