#!/bin/bash
# dpkg upgrades a cluster from the 0.6.0 package and back, with no failed request and no prompt;
# after the finish it refuses to go back.
# lab: --cluster none --memory 3072 --rarely --timeout 900 --released d68edf08 --packages git:git,strip:binutils -- three hosts get four packages each
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/systemd.sh"
. "$(dirname "$0")/../../lib/package.sh"
. "$(dirname "$0")/../../lib/packaged-cluster.sh"

mkdir "$SCRATCH/old"
git -C "$project" archive d68edf08 Cargo.toml scripts examples | tar -x -C "$SCRATCH/old" || give_up "d68edf08 is not in the history"
# That release kept these elsewhere.
mkdir "$SCRATCH/old/scripts/lib" && mv "$SCRATCH/old/scripts/debian" "$SCRATCH/old/scripts/packaging/" && mv "$SCRATCH/old/scripts/firewalld" "$SCRATCH/old/scripts/packaging/" &&
  echo '. "${BASH_SOURCE[0]%/*}/../lib.sh"' >"$SCRATCH/old/scripts/lib/common.sh"
sed -i 's|^\.\./\.\./|../&|' "$SCRATCH/old/scripts/packaging/debian/files"
build_package old "$SCRATCH/old" "$LVS_LAB_RELEASED_d68edf08"
build_package new "$project" "$agent"
declare -A VERSION=()
for name in old new; do VERSION[$name]=$(dpkg-deb --field "$SCRATCH/$name.deb" Version) || give_up "the $name package was not built"; done

expect_output() { expect "dpkg prints '$1'" grep -qF -- "$1" "$SCRATCH/last-output"; }
installed() { debian "$1" dpkg-query -W -f '${Version}' lvs-agent; }

echo "== A cluster is set up with the old package"
for host in "${nodes[@]}"; do
  boot_debian "$host" && install_package "$host" old || give_up "the old package is not installed on $host"
  configure_node "$host"
done
form_packaged_cluster

switch_to() { # PACKAGE HOST…
  local host
  for host in "${@:2}"; do
    expect "$host takes the $1 package" install_package "$host" "$1"
    expect_switched "$host" "$1"
  done
}
start probe on c probe http "http://$VIP/" --every 50 --for 900
echo "== Upgrade, and back"
switch_to new "${nodes[@]}"
switch_to old "${nodes[@]}"

echo "== policy-rc.d forbids the restart"
forbid_all() { inside "$1" sh -c 'printf "#!/bin/sh\nexit 101\n" >/usr/sbin/policy-rc.d && chmod 755 /usr/sbin/policy-rc.d'; }
forbid_all r1
expect "r1 takes the new package" install_package r1 new
expect_output "policy-rc.d forbids restarting"
expect_eq "worker and guard of r1" "$(running r1)" "${VERSION[old]} ${VERSION[old]}"
inside r1 rm /usr/sbin/policy-rc.d

echo "== Upgrade and finish"
switch_to new "${nodes[@]}"
expect "the upgrade is finished" show_output debian d1 lvs-agent upgrade finish
at_level_7() { [ "$(debian "$1" lvs-agent version --json | jq .agent_level)" = 7 ]; }
expect "d2 is at level 7" wait_until 10 at_level_7 d2
guard=$(property d2 MainPID)
refused "the old package" "cannot work together" install_package d2 old
expect_eq "the package on d2" "$(installed d2)" "${VERSION[new]}"
expect_eq "the guard of d2" "$(property d2 MainPID)" "$guard"
switch_to new d2
expect "requests ran to the end" end probe
collect probe
expect_eq "failed requests" "$(value failed "$LINE")" 0

echo "== Removal"
forbid_all d1
guard=$(property d1 MainPID)
expect "the package is removed from d1" dpkg_on d1 --remove lvs-agent
expect_output "policy-rc.d forbids stopping"
expect_eq "the guard of d1" "$(property d1 MainPID)" "$guard"
expect "d1 is still in service" sends_to d1 r1
expect "the package is purged from r1" dpkg_on r1 --purge lvs-agent
expect "the agent of r1 is stopped" not active r1
expect_eq "state left on r1" "$(on r1 ls -A /var/lib/lvs-agent)" ""
expect "r1 has no VIP" not vip_on_lo r1

echo "== A first installation, over an older cluster that has no package"
for host in r2 r3; do
  boot_debian $host || give_up "systemd does not run on $host"
  inside $host sh -c 'cat >/usr/sbin/lvs-agent && chmod 755 /usr/sbin/lvs-agent' <"$LVS_LAB_RELEASED_d68edf08"
  setting $host "node = \"$host\"" 'roles = ["director"]' "address = \"$(address $host)\""
  debian $host lvs-agent run >"$SCRATCH/$host.log" 2>&1 &
  wait_until 10 debian $host test -S /run/lvs-agent/agent.sock || give_up "the old agent does not run on $host"
done
token=$(debian r2 lvs-agent init --level 5 --json | jq -r .token.token)
show_output debian r3 lvs-agent join 10.0.0.22 --token "$token" || give_up "r3 does not join"
refused "the new package" "still at level 5" install_package r2 new
for host in r2 r3; do inside $host pkill -o -x lvs-agent; done
stopped() { ! inside "$1" pgrep -x lvs-agent >/dev/null; }
expect "the agent of r2 stops" wait_until 10 stopped r2
expect "r2 takes the new package then" install_package r2 new
expect "r2 keeps its agent.toml" on r2 grep -qx 'node = "r2"' $config

echo "== A first installation on an empty machine"
boot_debian c && install_package c new || give_up "the new package is not installed on c"
expect "agent.toml is the template" on c cmp -s - $config <"$project/scripts/packaging/debian/agent.toml"
expect "configure" show_output debian c lvs-agent configure --node c --roles witness --no-service
expect_eq "files that dpkg finds modified" "$(debian c dpkg --verify lvs-agent | grep -F agent.toml)" ""
expect "dpkg does not own agent.toml" not show_output debian c dpkg-query --search $config
[ $BROKEN = 0 ] || for host in "${nodes[@]}"; do inside "$host" tail -n 30 /run/lvs/log; done
