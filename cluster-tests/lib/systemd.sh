# Library for running the agent as a service, under a real systemd on a lab host.
# shellcheck shell=bash

unit=$(dirname "${BASH_SOURCE[0]}")/../../scripts/packaging/debian/lvs-agent.service
agent=$(readlink -f "$(command -v lvs-agent)")
init=/lib/systemd/systemd
[ -x $init ] || give_up "systemd is not installed"

# Starts systemd in private PID and mount namespaces, without the usual boot units. There is no
# journal, so output goes to a file. The optional argument is a unit to start at boot.
cat >"$SCRATCH/boot" <<BOOT
#!/bin/bash
mount -t proc proc /proc
mkdir -p /mnt "$SCRATCH/kept" && cp "$agent" "$(readlink -f "$unit")" "$(readlink -f "${unit%.service}")"-root* "$SCRATCH/kept"
mount --bind "$SCRATCH/kept" /mnt
mount -t tmpfs run /run && mount -t tmpfs tmp /tmp
mkdir -p /run/systemd/system/lvs-agent{,-root@}.service.d /run/systemd/system/lvs-agent-root.socket.d /run/lvs
mv /mnt/lvs-agent /run/lvs/ && cp /mnt/lvs-agent.service /mnt/lvs-agent-root* /run/systemd/system/
umount /mnt
mount -t cgroup2 cgroup /sys/fs/cgroup
# Each systemd gets its own cgroup, or stopping a unit would kill that of the other hosts too.
echo 0 >"\$(mktemp -d "/sys/fs/cgroup\$(sed -n 's/^0:://p' /proc/self/cgroup)/host.XXXXXX")/cgroup.procs"
cat >/run/systemd/system/lvs-agent.service.d/lab.conf <<CONF
[Unit]
DefaultDependencies=no
[Service]
ExecStart=
ExecStart=/run/lvs/lvs-agent run
ExecReload=
ExecReload=/run/lvs/lvs-agent reload --pid \\\$MAINPID
StandardOutput=append:/run/lvs/log
StandardError=inherit
CONF
sed '/^ExecReload=/d; s/ run$/ root-runner/' /run/systemd/system/lvs-agent.service.d/lab.conf >/run/systemd/system/lvs-agent-root@.service.d/lab.conf
printf '[Unit]\nDefaultDependencies=no\n' >/run/systemd/system/lvs-agent-root.socket.d/lab.conf
printf '[Unit]\nDefaultDependencies=no\n%s\n' "\${1:+Wants=\$1}" >/run/systemd/system/lab.target
printf '[Unit]\nDefaultDependencies=no\n' >/run/systemd/system/network-online.target
container=lab exec $init --system --unit=lab.target --log-target=console --show-status=no
BOOT
chmod +x "$SCRATCH/boot"

declare -A INIT=()
# save_unit_log HOST: copies the agent's log to where `finish` searches for panics. The log does not
# survive `power-off`.
save_unit_log() { inside "$1" cat /run/lvs/log >>"$LVS_LAB_LOG/unit.$1.log" 2>/dev/null; }
save_unit_logs() { local host && for host in "${!INIT[@]}"; do save_unit_log "$host"; done; }
at_exit save_unit_logs

# boot HOST [UNIT]: stops the host's agent and starts systemd. inside HOST CMD…: runs CMD in that
# systemd's namespaces.
boot() {
  stop-agent "$1"
  on "$1" unshare --pid --mount --fork "$SCRATCH/boot" "${2:-}" >"$SCRATCH/systemd.$1.log" 2>&1 </dev/null &
  wait_until 20 booted "$1" "$!"
}
# systemd does not answer systemctl right after it starts, so wait for its target.
booted() { INIT[$1]=$(pgrep -P "$(pgrep -P "$2" | head -1 || echo 0)" -x systemd || pgrep -P "$2" -x systemd) && [ -n "${INIT[$1]}" ] && reached "$1"; }
reached() { [ "$(inside "$1" systemctl show lab.target -p ActiveState --value --no-pager 2>/dev/null)" = active ]; }
inside() { nsenter -t "${INIT[$1]}" -m -p -n -u "${@:2}"; }
property() { inside "$1" systemctl show lvs-agent -p "$2" --value --no-pager; }
active() { [ "$(property "$1" ActiveState)" = active ]; }
says() { property "$1" StatusText | grep -q -- "$2"; }
