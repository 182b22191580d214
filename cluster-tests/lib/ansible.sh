# Library for running a copy of examples/ansible against lab hosts. Sourced after lib/package.sh.
# $LVS_LAB_ANSIBLE names the folder with another Ansible's programs.
# shellcheck shell=bash

declare -A HOST=([lb1]=d1 [lb2]=d2 [web1]=r1 [web2]=r2 [web3]=r3)
ANSIBLE=$SCRATCH/ansible
cp -r "$project/examples/ansible" "$ANSIBLE" && cd "$ANSIBLE" || give_up "the examples are not copied"
build_package ansible/lvs-agent "$project" "$agent"
mkdir -p /var/lib/apt/lists/partial "$SCRATCH/pids"

# boot_node HOST [red_hat]: a machine without lvs-agent that Ansible can reach. The lab's hosts would
# share their users and enabled units.
boot_node() {
  "boot_${2:-debian}" "$1" && inside "$1" sh -e <<'SETUP' || give_up "$1 does not boot"
mountpoint -q /var/cache || mount -t tmpfs cache /var/cache
mkdir /run/etc /run/etc.work
mount -t overlay etc -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/etc.work /etc
SETUP
  let_ansible_in "$1"
}
let_ansible_in() { echo "${INIT[$1]}" >"$SCRATCH/pids/$(address "$1")"; }
shut_ansible_out() { rm "$SCRATCH/pids/$(address "$1")"; }
# reinstall HOST: leaves nothing of the agent, its keys or its files.
reinstall() { dpkg_on "$1" --purge lvs-agent || give_up "the package is not purged"; }

# Stands in for ssh, whose last two arguments are the host and the command.
cat >"$SCRATCH/ssh" <<SSH
#!/bin/bash
read -r init <"$SCRATCH/pids/\${*: -2:1}" || exit 255
exec nsenter -t "\$init" -m -p -n -u env PATH=/usr/sbin:/usr/bin:/sbin:/bin sh -c "\${*: -1}"
SSH
chmod +x "$SCRATCH/ssh"
cat >ansible.cfg <<CONFIG
[defaults]
interpreter_python = /usr/bin/python3
remote_user = root
remote_tmp = /tmp/ansible
internal_poll_interval = 0.05
[ssh_connection]
ssh_executable = $SCRATCH/ssh
ssh_args =
transfer_method = piped
pipelining = true
CONFIG
ansible_tool() { HOME=$SCRATCH LC_ALL=C.UTF-8 "${LVS_LAB_ANSIBLE:+$LVS_LAB_ANSIBLE/}ansible-$1" "${@:2}" </dev/null; }

# play PLAYBOOK OPTION…: runs it on $INVENTORY, with the options that would show a secret. All output
# collects in $PLAYS.
PLAYS=$LVS_LAB_LOG/plays.txt
play() {
  local status=0
  echo "    ansible-playbook $*"
  ansible_tool playbook -i "$INVENTORY" -vvv --diff "$@" >"$SCRATCH/last-output" 2>&1 || status=$?
  cat "$SCRATCH/last-output" >>"$PLAYS"
  sed -n '/^\(fatal\|failed\|ERROR\|\[ERROR\)/,/^\(}\|$\)/p; /^PLAY RECAP/,$p' "$SCRATCH/last-output" |
    grep -v '^ \{9\}' | cut -c 1-300 | tail -n 40 | sed 's/^/    | /'
  return $status
}
printed() { grep -qE -- "$1" "$SCRATCH/last-output"; }
# play_fails NAME WORDS PLAYBOOK OPTION…: expects a failure whose result has these words.
play_fails() {
  expect "$1 fails the play" not play "${@:3}"
  expect "the play says '$2'" grep -qE -- "$2" <(sed -n '/^fatal: /,/^}/p' "$SCRATCH/last-output")
}
# Prints the number of changed tasks of each host in the last run.
changes() { sed -n 's/^\([a-z0-9]*\) *: ok=.* changed=\([0-9]*\) .*/\1=\2/p' "$SCRATCH/last-output" | xargs; }
# Prints the hosts in the order in which the last run installed a .deb on them.
upgraded() { sed -n '/^TASK.*Install the .deb/,/^TASK/s/^changed: \[\([a-z0-9]*\)\].*/\1/p' "$SCRATCH/last-output" | xargs; }

query() { debian "$1" lvs-agent status --json | jq -r "$2"; }
# state HOST…: prints what a run without changes must leave alone.
state() {
  local host
  query "$1" '.cluster.id, .cluster.revision, .vips[0].holder'
  for host in "$@"; do property "$host" MainPID && inside "$host" sh -c 'find /etc/lvs-agent -type f | sort | xargs cat | cksum'; done
}
expect_state() { expect_eq "cluster, revision, holder, processes and files" "$(state "${@:2}" | xargs)" "$(xargs <<<"$1")"; } # STATE HOST…

# Packs the same program as newer.deb, with $NEWER as its version.
build_newer_package() {
  local version root=$SCRATCH/newer.root
  version=$(dpkg-deb --field lvs-agent.deb Version)
  NEWER=${version%?}$(((${version: -1} + 1) % 10))
  dpkg-deb --raw-extract lvs-agent.deb "$root" &&
    LC_ALL=C sed -i "s/${version//./\\.}/$NEWER/g" "$root/usr/sbin/lvs-agent" "$root/DEBIAN/control" &&
    dpkg-deb -Znone --build "$root" newer.deb >/dev/null && rm -r "$root" || give_up "the newer package is not built"
}

clients_begin() { start probe on c probe http "http://$VIP/" --every 50 --for 900 --timeout 900; }
# clients_end NAME: expects that the clients ran throughout, and that no request failed.
clients_end() {
  sleep 1
  expect "the clients were still running" end probe
  collect probe
  expect_eq "$1: failed requests" "$(value failed "$LINE")" 0
}
