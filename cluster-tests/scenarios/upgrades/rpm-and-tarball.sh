#!/bin/bash
# rpm, dnf and the tarball's installer upgrade a cluster from 0.6.0 with no failed request, refuse to
# go back after the finish, and remove the agent.
# lab: --cluster none --memory 3072 --rarely --timeout 900 --released d68edf08 --packages rpmbuild:rpm,dnf:dnf,strip:binutils -- three hosts get four packages each
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/systemd.sh"
. "$(dirname "$0")/../../lib/package.sh"
. "$(dirname "$0")/../../lib/packaged-cluster.sh"

pack old "$LVS_LAB_RELEASED_d68edf08" rpm,tar && pack new "$agent" rpm,tar || give_up "the packages were not built"
declare -A VERSION=([old]=0.6.0 [new]=$("$agent" version --json | jq -r .version))
expect_eq "verified checksums" "$(cd "$SCRATCH/new" && sha256sum --check SHA256SUMS | grep -c ': OK$')" 2
expect_eq "the RPM's file digests, where 8 is SHA-256" "$(rpm --dbpath "$SCRATCH/rpmdb" -qp --qf '%{FILEDIGESTALGO}' "$SCRATCH"/new/*.rpm)" 8

dnf=(dnf --assumeyes '--disablerepo=*')
# take HOST PACKAGE: d1 uses rpm, d2 dnf, and r1 the tarball, as another user unpacked it.
take() {
  if [ "$1" = r1 ]; then
    debian r1 sh -c 'rm -rf /tmp/unpacked && mkdir /tmp/unpacked && tar -xzC /tmp/unpacked --strip-components=1 && chown -R nobody /tmp/unpacked' <"$SCRATCH/$2"/*.tar.gz
  else
    inside "$1" sh -c 'cat >/tmp/lvs-agent.rpm' <"$SCRATCH/$2"/*.rpm
  fi
  case $1 in
  d1) debian d1 rpm --upgrade --oldpackage /tmp/lvs-agent.rpm ;;
  d2) debian d2 "${dnf[@]}" install /tmp/lvs-agent.rpm ;;
  r1) debian r1 /tmp/unpacked/install ;;
  esac </dev/null
}
installed() { debian "$1" lvs-agent version --json | jq -r .version; }
# Lists what the host has of lvs-agent in /usr and among the units.
files() { inside "$1" find /run/usr /etc/systemd/system -path '*lvs-agent*' ! -type c; }

echo "== A cluster is set up with the old packages"
for host in d1 d2 r1; do
  boot_red_hat "$host" && inside "$host" mount -t tmpfs units /etc/systemd/system || give_up "$host does not boot"
  inside "$host" mkdir -p /usr/share/licenses
  show_output take "$host" old || give_up "the old package is not installed on $host"
  expect_eq "the service on $host" "$(debian "$host" sh -c 'systemctl is-enabled lvs-agent; systemctl is-active lvs-agent' | xargs)" "disabled inactive"
  expect "agent.toml of $host is the template" on "$host" cmp -s - $config <"$project/scripts/packaging/debian/agent.toml"
  # The hosts share /etc/passwd.
  [ $host != d1 ] || expect "the RPM creates the user for check scripts" inside d1 grep -q ^lvs-check: /etc/passwd
  configure_node "$host"
done
tar -cC "$project/scripts/packaging" install lifecycle.sh | inside d1 tar -xC /tmp
refused "the installer beside the RPM" "use dnf" debian d1 sh /tmp/install --remove
form_packaged_cluster

switch_to() { # PACKAGE HOST…
  local host
  for host in "${@:2}"; do
    expect "$host takes the $1 package" show_output take "$host" "$1"
    expect_switched "$host" "$1"
    expect "the service of $host stays enabled" debian "$host" systemctl is-enabled -q lvs-agent
  done
}
start probe on c probe http "http://$VIP/" --every 50 --for 900
echo "== Upgrade, and back before the finish"
inside r1 touch /usr/share/doc/lvs-agent/dropped.md
switch_to new "${nodes[@]}"
expect "the installer deletes a file that the new version lacks" inside r1 test ! -e /usr/share/doc/lvs-agent/dropped.md
expect_eq "the installer's files that are not root's" "$(inside r1 find /run/usr /etc/systemd/system ! -user root)" ""
switch_to old d2
switch_to new d2

echo "== The finish"
expect "the upgrade is finished" show_output debian d1 lvs-agent upgrade finish
at_level_7() { [ "$(debian "$1" lvs-agent version --json | jq .agent_level)" = 7 ]; }
for host in "${nodes[@]}"; do
  expect "$host is at level 7" wait_until 10 at_level_7 "$host"
  guard=$(property "$host" MainPID)
  refused "the old package on $host" "at level 7, and this version supports levels up to 6" take "$host" old
  expect_eq "the program and the guard of $host" "$(installed "$host") $(property "$host" MainPID)" "${VERSION[new]} $guard"
done
for host in d1 d2; do
  expect_eq "the RPMs on $host" "$(debian $host rpm -q --qf '%{VERSION}' lvs-agent)" "${VERSION[new]}"
  expect "rpm -V passes on $host" show_output debian $host rpm -V lvs-agent
done

echo "== Removal of the holder"
leaver=$(holder) && stayer=$(other "$leaver")
remove() { if [ "$1" = d1 ]; then debian d1 rpm --erase lvs-agent; else debian d2 "${dnf[@]}" remove lvs-agent; fi; }
expect "the package is removed from $leaver" show_output remove "$leaver"
expect "$stayer holds the VIP" holds "$stayer"
expect "requests ran to the end" end probe
collect probe
expect_eq "failed requests" "$(value failed "$LINE")" 0

echo "== The node returns, and all are removed"
expect "$leaver takes the package again" show_output take "$leaver" new
expect "its service starts" debian "$leaver" systemctl enable -q --now lvs-agent
expect "it is a member again" wait_until 30 sends_to "$leaver" r1
expect "the installed copy of the installer purges r1" show_output debian r1 /usr/share/lvs-agent/install --purge
expect "it leaves the system's empty directories" debian r1 test -d /usr/share/licenses
[ -e /usr/lib/firewalld ] || expect "it removes the directories that it created" debian r1 test ! -e /usr/lib/firewalld
expect_eq "state left on r1" "$(on r1 ls -A /var/lib/lvs-agent)" ""
expect "r1 has no VIP" not vip_on_lo r1
for host in d1 d2; do
  expect "the package is removed from $host" show_output remove $host
  expect "$host keeps its agent.toml" on $host cmp -s - $config <"$SCRATCH/$host.toml"
done
for host in "${nodes[@]}"; do
  expect "the agent of $host is stopped" not active "$host"
  expect_eq "files left on $host" "$(files "$host")" ""
done
[ $BROKEN = 0 ] || for host in "${nodes[@]}"; do inside "$host" tail -n 30 /run/lvs/log; done
