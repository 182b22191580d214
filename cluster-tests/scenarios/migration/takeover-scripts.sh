#!/bin/bash
# A takeover under systemd refuses a track script that stops keepalived, and accepts the replacement
# that it names. The scripts then get the same user, group, /tmp, umask and arguments as under
# keepalived, keep their daemons, and do not wait for each other.
# lab: --cluster none --packages killall:psmisc
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/systemd.sh"

BOARD=/var/lib/takeover-scripts
mkdir -p $BOARD && chmod 755 $BOARD
on d1 sh -c 'rm -f /etc/lvs-agent/agent.toml; chmod 755 /etc/lvs-agent'
cat >$BOARD/check <<'SCRIPT'
#!/bin/sh
if [ -e /tmp/no-proxy ]; then
  pgrep -fx 'sleep 600' || { sleep 600 & }
  echo "cannot recover, so: killall keepalived"
  killall keepalived
fi
SCRIPT
cat >$BOARD/notify <<'SCRIPT'
#!/bin/sh
echo "$* $(id -un):$(id -gn) $(umask)" >>/tmp/states
while [ "$3" = MASTER ] && tail -n 1 /tmp/states | grep -q MASTER; do sleep 1; done
SCRIPT
chmod 755 $BOARD/check $BOARD/notify
cat >$BOARD/keepalived.conf <<CONF
global_defs {
  script_user nobody daemon
}
vrrp_script proxy {
  script $BOARD/check
}
vrrp_instance proxy:1 {
  interface eth0
  virtual_router_id 51
  priority 130
  track_script {
    proxy
  }
  notify $BOARD/notify
  virtual_ipaddress {
    $VIP/24
  }
}
CONF
boot d1 || give_up "systemd does not start"
inside d1 keepalived -f $BOARD/keepalived.conf
is_master() { inside d1 tail -n 1 /tmp/states 2>/dev/null | grep -q MASTER; }
is_fault() { inside d1 tail -n 1 /tmp/states | grep -q FAULT; }
wait_until 20 is_master || give_up "keepalived does not become MASTER"

refused "a track script that stops keepalived" "check:5" inside d1 /run/lvs/lvs-agent takeover
sed -i 's/^  killall keepalived$/  exit 1/' $BOARD/check
chmod 700 $BOARD/notify
refused "a script that its user cannot run" "not executable for nobody" inside d1 /run/lvs/lvs-agent takeover
chmod 755 $BOARD/notify

# keepalived cannot track processes on the lab's kernel, so only its file gets such a track.
cp /bin/sleep $BOARD/shop
inside d1 setsid -f setpriv --reuid 4000 --regid 4000 --clear-groups $BOARD/shop 900 >/dev/null 2>&1
sed -i.loaded 's/^vrrp_instance.*/vrrp_track_process shop {\nprocess shop\n}\n&\ntrack_process {\nshop\n}/' $BOARD/keepalived.conf
inside d1 /run/lvs/lvs-agent takeover --dry-run --force --json | jq -r .agent_file >"$SCRATCH/agent.toml"
expect "a process track gets the account of its program" grep -qx 'user = "4000"' "$SCRATCH/agent.toml"
mv $BOARD/keepalived.conf{.loaded,}

# fail_and_recover NAME: the track fails, starts its daemon, and passes again.
fail_and_recover() {
  inside d1 touch /tmp/no-proxy
  expect "$1: FAULT is reported while the MASTER script runs" wait_until 10 is_fault
  inside d1 rm /tmp/no-proxy
  expect "$1: MASTER again" wait_until 20 is_master
  expect "$1: the track's daemon has survived" inside d1 kill "$(inside d1 pgrep -fx 'sleep 600')"
}
fail_and_recover keepalived
calls() { inside d1 tail -n 3 /tmp/states | paste -sd,; }
before=$(calls)
has_called_again() { [ "$(inside d1 grep -c MASTER /tmp/states)" -ge 3 ]; }
expect "the dry run succeeds" show_output inside d1 /run/lvs/lvs-agent takeover --dry-run
expect "it warns that scripts run again" grep -q '^warning: .*notify_master' "$SCRATCH/last-output"
expect "the takeover succeeds" show_output inside d1 /run/lvs/lvs-agent takeover
expect "the agent runs the MASTER script" wait_until 10 has_called_again
fail_and_recover agent
expect_eq "the scripts' calls" "$(calls)" "$before"
