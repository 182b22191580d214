# Sourced after common.sh: checks that this machine can build and run the lab, before anything is compiled.
# shellcheck shell=bash

# Tools, as COMMAND:DEBIAN_PACKAGE. The demo needs only the first list.
LAB_TOOLS=(ip:iproute2 tc:iproute2 ipvsadm:ipvsadm curl:curl jq:jq)
SCENARIO_TOOLS=(arping:iputils-arping ping:iputils-ping tcpdump:tcpdump keepalived:keepalived nft:nftables
  systemctl:systemd ps:procps strace:strace)
KERNEL_TOOLS=(gcc:build-essential make:make flex:flex bison:bison bc:bc xz:xz-utils bzip2:bzip2)
CONTAINER_OPTIONS='--privileged --init --tmpfs /dev/shm:rw,exec,size=4g'
# A lab keeps a copy of the agent in /dev/shm, and a guest also its memory.
SHM_MB_ON_HOST=256 SHM_MB_WITH_GUEST=1280
BUILD_DISK_MB=4096

# True if the host's kernel has IPVS, if necessary after loading the module.
host_has_ipvs() {
  [ ! -e /proc/net/ip_vs ] || return 0
  PATH=$PATH:/usr/sbin:/sbin modprobe -q ip_vs 2>/dev/null && say "loaded the kernel module ip_vs"
}

free_mb() { df -Pm "$1" | awk 'NR == 2 { print $4 }'; } # DIRECTORY

need_namespaces() {
  command -v unshare >/dev/null || die 98 "unshare is missing: install util-linux"
  unshare --net --uts --pid --fork --mount-proc mount -t sysfs sys /sys 2>/dev/null ||
    die 98 "the lab may not create its namespaces. Start a container with: $CONTAINER_OPTIONS"
}

need_shared_memory() { # host|guest
  local free needed=$SHM_MB_ON_HOST
  local advice="Run \`mount -o remount,exec,size=4g /dev/shm\`, or start a container with: $CONTAINER_OPTIONS"
  [ -d /dev/shm ] || return 0
  [ "$1" = host ] || needed=$SHM_MB_WITH_GUEST
  free=$(free_mb /dev/shm)
  [ "$free" -ge $needed ] || die 98 "/dev/shm has $free MB free, and the lab needs $needed. $advice"
  [[ $1 = host || ,$(findmnt -no OPTIONS -T /dev/shm | tail -n 1), != *,noexec,* ]] ||
    die 98 "/dev/shm is mounted noexec, so a guest kernel cannot start. $advice"
}

need_disk() {
  local free target=${CARGO_TARGET_DIR:-$ROOT/target}
  if compgen -G "$target/*/debug/lvs-agent" >/dev/null; then return; fi
  until [ -d "$target" ]; do target=$(dirname "$target"); done
  free=$(free_mb "$target")
  [ "$free" -ge $BUILD_DISK_MB ] || die 98 "$target has $free MB free, and the build needs $BUILD_DISK_MB: free some, or set CARGO_TARGET_DIR"
}

need_static_libc() {
  [[ $(cc -print-file-name=libc.a) == /* ]] ||
    die 98 "the static C library is missing: run \`dnf install glibc-static\` or \`apt-get install libc6-dev\`"
}

# Creates the lab's kinds of device in a namespace that ends at once.
need_network_devices() {
  local error
  error=$(PATH=$PATH:/usr/sbin:/sbin unshare --net bash -ec \
    'ip link add br0 type bridge; ip link add v0 type veth peer name v1; tc qdisc add dev v0 clsact' 2>&1) ||
    die 98 "this kernel cannot build the lab's network ($error): run \`modprobe -a bridge veth sch_ingress\`, or use \`--time virtual\`"
}

need_kernel_source() {
  [ "$(uname -m)" = x86_64 ] || die 98 "a guest kernel needs an x86-64 machine: run \`modprobe ip_vs\`, and use the host's"
  has_apt || die 98 "there is no apt-get to fetch the guest kernel's source: download Linux 6.1 or later from kernel.org, and run \`scripts/lab kernel ARCHIVE\`"
}

# check_machine KERNEL COMMAND:PACKAGE…: reports all that the user must provide, and otherwise installs
# these tools. KERNEL is host, guest, or new-guest for one that has yet to be built.
check_machine() {
  local kernel=$1 tools=("${@:2}") status=0
  need_root
  (need_namespaces) || status=$?
  (need_shared_memory "${kernel#new-}") || status=$?
  if [ "$kernel" = new-guest ]; then
    tools+=("${KERNEL_TOOLS[@]}")
    (need_kernel_source) || status=$?
  fi
  if [ -z "${LVS_LAB_BIN:-}" ]; then
    tools+=(cc:build-essential)
    (need_cargo) || status=$?
    (need_disk) || status=$?
  fi
  # Without apt this only names the tools.
  if [ $status = 0 ] || ! has_apt; then (install_missing "${tools[@]}") || status=$?; fi
  if [ -z "${LVS_LAB_BIN:-}" ] && command -v cc >/dev/null; then (need_static_libc) || status=$?; fi
  [ $status = 0 ] || exit $status
  [ "$kernel" != host ] || need_network_devices
}
