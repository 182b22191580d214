# Runs the real firewalld, ufw, NetworkManager and systemd-networkd on hosts of the lab. Scenarios
# that source it need `--host-daemons`.
# shellcheck shell=bash

# equip HOST: adds the unpacked programs to the host's files, and starts a system bus. That bus lets
# everybody do everything, and activates no service.
equip() {
  local own=$SCRATCH/$1.files
  mkdir -p "$own"/{etc,work,run}
  cat >"$own/bus.conf" <<'CONF'
<busconfig>
  <type>system</type><listen>unix:path=/run/dbus/system_bus_socket</listen><auth>EXTERNAL</auth>
  <policy context="default">
    <allow user="*"/><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/>
  </policy>
</busconfig>
CONF
  on "$1" bash -es "$LVS_LAB_HOST_DAEMONS" "$own" <<'SETUP' || give_up "$1 cannot be equipped"
mount -t overlay programs -o "lowerdir=/usr:$1/usr" /usr
for folder in /run/{dbus,systemd,udev,NetworkManager,firewalld} /var/lib/NetworkManager /etc/{firewalld,ufw,default,NetworkManager}; do
  mkdir -p "$folder" && mount -t tmpfs own "$folder"
  [ ! -d "$1$folder" ] || cp -a "$1$folder/." "$folder"
done
dbus-daemon --config-file "$2/bus.conf" --fork
SETUP
}

# daemon HOST NAME CMD…: starts or restarts a daemon.
daemon() {
  end_daemon "$1" "$2"
  on "$1" "${@:3}" >>"$LVS_LAB_LOG/$1.$2.log" 2>&1 &
  PIDS[$1.$2]=$!
}
end_daemon() { # HOST NAME
  [ -z "${PIDS[$1.$2]:-}" ] || { kill "${PIDS[$1.$2]}" && wait "${PIDS[$1.$2]}"; }
  PIDS[$1.$2]=
}
