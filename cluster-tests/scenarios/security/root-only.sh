#!/bin/bash
# Nothing that another user can change runs as root: not after `takeover`, not when a file changes
# hands later, and not through `--undo`. Each refusal names its fix, and the VIP stays.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"

BOARD=/run/root-only
mkdir -p $BOARD/conf.d
for name in track notify foreign; do
  printf '%s\n' '#!/bin/sh' "echo \"\$*\" >>$BOARD/$name.ran" >$BOARD/$name
  chmod 755 $BOARD/$name
done
chown nobody $BOARD/foreign
cat >$BOARD/conf.d/web.conf <<CONF
vrrp_script app {
  script "$BOARD/track"
}
vrrp_instance web {
  interface eth0
  virtual_router_id 51
  virtual_ipaddress {
    $VIP
  }
  track_script {
    app
  }
  notify_master "$BOARD/notify a|b | c"
  notify_stop "$BOARD/notify stop"
  notify "$BOARD/foreign"
}
CONF
on d1 rm /etc/lvs-agent/agent.toml

cp "$(command -v sleep)" $BOARD/keepalived
on d1 setpriv --reuid nobody --regid nogroup --clear-groups $BOARD/keepalived 600 &
sleep 1
refused "another user's keepalived" "does not run as this machine's root" on d1 lvs-agent takeover
expect "doctor ignores it too" not grep -q 'keepalived is running' <<<"$(on d1 lvs-agent doctor 2>&1)"

printf '%s\n' 'global_defs {' enable_script_security 'script_user root' '}' "include $BOARD/conf.d/*.conf" | keepalived_run d1
wait_until 15 test -e $BOARD/notify.ran || give_up "keepalived does not become MASTER"
refused "a script that keepalived has disabled" "unsupported settings" on d1 lvs-agent takeover
chmod 1777 $BOARD/conf.d
refused "an include that others can add to" "other users can create" on d1 lvs-agent takeover --force
chmod 755 $BOARD/conf.d
on d1 install -o nobody /dev/null /tmp/keepalived.data
on d1 setpriv --reuid nobody --regid nogroup --clear-groups flock /etc/lvs-agent sleep 60 &
sleep 0.5
expect "--force does without the script, despite a user's lock" show_output on d1 lvs-agent takeover --force
expect "a user's file does not silence keepalived" not grep -q SIGUSR1 "$SCRATCH/last-output"
expect_eq "that file's owner and size" "$(on d1 stat -c '%U %s' /tmp/keepalived.data)" "nobody 0"
notified_twice() { [ "$(paste -sd, $BOARD/notify.ran)" = 'a|b | c,a|b | c' ]; }
expect "both programs pass bars as text" wait_until 5 notified_twice

chown nobody $BOARD/track
expect "status names the fix" wait_until 10 problem d1 "$BOARD/track belongs to user .*chown root"
rm $BOARD/track.ran && sleep 4
expect "the track no longer runs" test ! -e $BOARD/track.ran
expect "the only director keeps the VIP" holds d1
refused "doctor" "will not run as root" on d1 lvs-agent doctor
expect_eq "warnings of validate" "$(on d1 lvs-agent validate --json | jq '.warnings | length')" 1
chown root $BOARD/track
expect "the track runs again" wait_until 5 test -e $BOARD/track.ran

for file in $BOARD/conf.d/web.conf /etc/lvs-agent/takeover/undo.json; do
  on d1 chown nobody $file
  refused "an undo with another user's ${file##*/}" "chown root" on d1 lvs-agent takeover --undo --force
  on d1 chown root $file
done
expect "the takeover is undone" show_output on d1 lvs-agent takeover --undo
expect "the disabled script never ran" test ! -e $BOARD/foreign.ran
