#!/bin/bash
# Tests what a first run does on other machines: the checks of scripts/lib/machine.sh, against mock
# commands, and the unpacking of each kind of kernel source. It needs no root.
. "$(dirname "$0")/../scripts/lib/common.sh"
. "$ROOT/scripts/lib/machine.sh"
. "$ROOT/cluster-tests/lib.sh"
unset SUDO_USER LVS_LAB_BIN
export CARGO_TARGET_DIR=$SCRATCH/target

# machine CHANGE ARG…: runs check_machine on a suitable machine, after CHANGE has replaced some mocks.
machine() (
  id() { echo 0; }
  uname() { echo x86_64; }
  unshare() { :; }
  df() { printf 'header\nfs 1 1 %s\n' "${FREE_MB:-9000}"; }
  findmnt() { echo rw,nosuid; }
  cargo() { echo cargo 1.999.0; }
  cc() { echo /lib/libc.a; }
  has_apt() { false; }
  eval "$1"
  check_machine "${@:2}"
)
is_setup_failure() { machine "$@" 2>"$SCRATCH/said"; [ $? = 98 ]; }
names() { expect "$1 stops the run" is_setup_failure "${@:3}"; expect "$1: the advice" grep -qE -- "$2" "$SCRATCH/said"; } # CASE WORDS CHANGE ARG…

expect "a suitable machine passes" machine : guest
names "an ordinary user" sudo 'id() { echo 1000; }' host
names "a container without privileges" --privileged 'unshare() { false; }' host
names "a small /dev/shm" '64 MB free.*--tmpfs' FREE_MB=64 host
expect "the full disk is named in the same run" grep -q CARGO_TARGET_DIR "$SCRATCH/said"
names "noexec under a guest" remount,exec 'findmnt() { echo rw,noexec; }' guest
expect "noexec does not matter without a guest" machine 'findmnt() { echo rw,noexec; }' host
names "an old Rust" 'rustup update' 'cargo() { echo cargo 1.63.0; }' host
names "rustup without a toolchain" 'rustup default' 'cargo() { false; }' host
names "a missing static C library" glibc-static 'cc() { echo libc.a; }' host
names "a missing tool without apt" 'missing: no-such-tool\.' : host no-such-tool:debian-name
names "a missing guest kernel without apt" 'lab kernel ARCHIVE' : new-guest

cd "$SCRATCH" || exit
tree=linux-source-6.8.0
mkdir -p $tree/drivers/gpu debian/usr/src ubuntu/usr/src/$tree {debian,ubuntu}/DEBIAN
touch $tree/{Makefile,drivers/gpu/Kconfig,drivers/gpu/unused.c}
tar caf linux.tar.gz $tree
sources=(linux.tar.gz)
if has_apt; then
  install_missing xz:xz-utils bzip2:bzip2
  tar caf debian/usr/src/$tree.tar.xz $tree
  tar caf ubuntu/usr/src/$tree/$tree.tar.bz2 $tree
  ln -s $tree/$tree.tar.bz2 ubuntu/usr/src/
  for system in debian ubuntu; do
    printf '%s\n' "Package: $tree" 'Version: 1' 'Architecture: all' 'Maintainer: none' 'Description: none' >$system/DEBIAN/control
    dpkg-deb --nocheck --root-owner-group -b $system $system.deb >/dev/null 2>&1
    sources+=("$system.deb")
  done
fi
for source in "${sources[@]}"; do
  expect "$source is unpacked" "$ROOT/cluster-tests/kernel/unpack" "$source" "$source.d"
  expect_eq "its content" "$(find "$source.d" -type f -printf '%P\n' | LC_ALL=C sort | xargs)" "Makefile drivers/gpu/Kconfig"
done
cd / && rm -r "$SCRATCH"
