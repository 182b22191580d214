# Sourced after lib/systemd.sh by scenarios that install packages with the real dpkg, rpm and dnf.
# shellcheck shell=bash

project=$(readlink -f "$(dirname "${BASH_SOURCE[0]}")/../..")

# build_package NAME TREE PROGRAM: writes $SCRATCH/NAME.deb with the maintainer scripts, conffiles
# and other files of TREE's scripts/packaging/debian. It has no documentation and no Depends.
build_package() (
  set -e
  local tree=$2 root=$SCRATCH/$1.root version from to
  . "$tree/scripts/lib/common.sh"
  version=$(declared_version)
  mkdir -p "$root/DEBIAN" "$root/usr/sbin"
  strip -o "$root/usr/sbin/lvs-agent" "$3"
  while read -r from to; do install -D -m 644 "$tree/scripts/packaging/debian/$from" "$root/$to"; done <"$tree/scripts/packaging/debian/files"
  cp "$tree/scripts/packaging/debian/conffiles" "$root/DEBIAN/"
  printf '%s\n' 'Package: lvs-agent' "Version: $version" 'Architecture: all' 'Maintainer: lab <lab@example.org>' 'Description: lab build' >"$root/DEBIAN/control"
  write_maintainer_scripts "$tree/scripts/packaging/debian" "$root/usr/sbin/lvs-agent" "$version" "$root/DEBIAN"
  dpkg-deb -Znone --build "$root" "$SCRATCH/$1.deb" >/dev/null
  rm -r "$root"
)

# boot_debian HOST: a systemd without lvs-agent, with a writable /usr and a dpkg database of its
# own.
boot_debian() {
  boot "$1" && inside "$1" sh -e <<'SETUP'
mkdir /run/usr /run/usr.work
mount -t overlay usr -o lowerdir=/usr,upperdir=/run/usr,workdir=/run/usr.work /usr
mkdir -p /var/lib/dpkg && mount -t tmpfs dpkg /var/lib/dpkg
rm -f /usr/sbin/policy-rc.d /usr/sbin/lvs-agent /etc/lvs-agent/agent.toml /run/lvs/lvs-agent
# Another package must own the top directories, or a purge tries to remove them.
mkdir -p /tmp/base/DEBIAN /tmp/base/etc /tmp/base/usr && touch /tmp/base/usr/base
printf '%s\n' 'Package: base' 'Version: 1' 'Architecture: all' 'Maintainer: lab' 'Description: directories' >/tmp/base/DEBIAN/control
dpkg-deb -Znone --build /tmp/base /tmp/base.deb >/dev/null
PATH=/usr/sbin:/usr/bin:/sbin:/bin dpkg --log=/dev/null --install /tmp/base.deb >/dev/null
cd /run/systemd/system
rm lvs-agent.service lvs-agent-root.socket lvs-agent-root@.service
sed -i /^Exec/d lvs-agent.service.d/lab.conf lvs-agent-root@.service.d/lab.conf
for unit in lvs-agent-withdraw lvs-agent-addresses; do
  mkdir $unit.service.d
  printf '[Unit]\nDefaultDependencies=no\n' >$unit.service.d/lab.conf
done
SETUP
}

# debian HOST CMD…: runs a command with the PATH of a Debian machine, not that of the lab.
debian() { inside "$1" env PATH=/usr/sbin:/usr/bin:/sbin:/bin "${@:2}"; }
dpkg_on() { show_output debian "$1" dpkg --log=/dev/null "${@:2}" </dev/null; }

# install_package HOST NAME: fails at a conffile prompt, because dpkg has no standard input.
install_package() { inside "$1" sh -c 'cat >/tmp/lvs-agent.deb' <"$SCRATCH/$2.deb" && dpkg_on "$1" --install /tmp/lvs-agent.deb; }

# pack NAME PROGRAM FORMATS: has scripts/package write them to $SCRATCH/NAME.
pack() {
  local program=$SCRATCH/$1.program
  strip -o "$program" "$2" && show_output "$project/scripts/package" --program "$program" --formats "$3" --fast --output "$SCRATCH/$1" && rm "$program"
}

# boot_red_hat HOST: like boot_debian, with an RPM database in which one package stands for the
# distribution.
boot_red_hat() {
  boot_debian "$1" && debian "$1" sh -e <<'SETUP'
mkdir -p /var/lib/dnf /usr/lib/rpm/macros.d
for folder in /var/lib/dnf /var/cache /var/log; do mount -t tmpfs dnf $folder; done
# Debian's rpm keeps its database in the home directory.
sed -i 's|^%_dbpath[[:space:]].*|%_dbpath /run/rpm|' /usr/lib/rpm/macros
printf '%s\n' 'Name: base' 'Version: 9' 'Release: 1' 'Summary: base' 'License: none' 'BuildArch: noarch' \
  'Provides: /bin/sh ca-certificates coreutils grep kmod sed systemd = 252 system-release system-release(releasever) = 9' \
  %description %files >/tmp/base.spec
rpmbuild --quiet -bb --define '_topdir /tmp/rpmbuild' --define '_tmppath /tmp' /tmp/base.spec
mkdir -p /var/tmp && mount -t tmpfs scriptlets /var/tmp
rpm --install /tmp/rpmbuild/RPMS/noarch/base-9-1.noarch.rpm 2>/dev/null
SETUP
}
