#!/bin/bash
# A rolling upgrade with `lvs-agent restart`, with a request every 5 ms. No request fails or waits
# longer than 10 ms.
# lab: --memory 3072 --timeout 3600 -- all five hosts run systemd and restart in turn, twenty times in the long form
. "$(dirname "$0")/../../lib.sh"
TIMES=${TIMES:-$(short_or_long 1 20)}
. "$(dirname "$0")/../../lib/phases.sh"

# Make a second version by patching the version string in the binary, because another build would
# take minutes.
mkdir "$SCRATCH/former" "$SCRATCH/latter"
strip -o "$SCRATCH/former/lvs-agent" "$(command -v lvs-agent)" || give_up "the agent's program cannot be copied"
version() { "$SCRATCH/$1/lvs-agent" --version | sed 's/.* //'; }
former=$(version former)
if [ "${former: -1}" = 9 ]; then latter=${former%?}8; else latter=${former%?}9; fi
LC_ALL=C sed "s/${former//./\\.}/$latter/g" "$SCRATCH/former/lvs-agent" >"$SCRATCH/latter/lvs-agent"
chmod +x "$SCRATCH/latter/lvs-agent"
expect_eq "the version of the other program" "$(version latter)" "$latter"
PATH=$SCRATCH/former:$PATH
. "$(dirname "$0")/../../lib/systemd.sh"

# install_on HOST former|latter: replaces the file as a package does, without touching the running
# agent.
install_on() { inside "$1" sh -c 'cat >/run/lvs/new && chmod 755 /run/lvs/new && mv /run/lvs/new /run/lvs/lvs-agent' <"$SCRATCH/$2/lvs-agent"; }
# seen JQ: queries r1's status.
seen() { inside r1 /run/lvs/lvs-agent status --json 2>/dev/null | jq -r "$1"; }
versions() { seen '[.nodes[].version] | unique | length'; }
all_reachable() { [ "$(seen '[.nodes[] | select(.reachable)] | length')" = 5 ] && serves; }

for host in r1 r2 r3 d1 d2; do
  boot $host lvs-agent.service || give_up "systemd does not run on $host"
  wait_until 30 says $host ' of cluster ' || give_up "the agent of $host is not in the cluster"
done
expect "the cluster serves" wait_until 30 all_reachable
expect_eq "versions in the cluster" "$(versions)" 1

is_well() { [ "$(seen '.problems | length')" = 0 ]; }
# upgrade former|latter: installs that binary and restarts every agent, the holder's last.
upgrade() {
  local host director
  director=$(holder)
  for host in r1 r2 r3 "$(other "$director")" "$director"; do
    install_on "$host" "$1" || give_up "the program of $host cannot be replaced"
    expect "the agent of $host is restarted" show_output inside "$host" /run/lvs/lvs-agent restart --json
    expect_eq "restarted on $host" "$(jq -r .restarted "$SCRATCH/last-output")" all
    [ "$host" != r3 ] || expect_eq "versions in the cluster by then" "$(versions)" 2
  done
  expect "the VIP is on the other director" holds "$(other "$director")"
  expect "the cluster serves after that" wait_until 20 all_reachable
  expect_eq "the version of all" "$(seen '[.nodes[].version] | unique | join(" ")')" "$(version "$1")"
  expect "status names no problem" wait_until 20 is_well
  end probe
}
# Alternate between upgrade and downgrade.
for ((n = 1; n <= TIMES; n++)); do
  outage_of upgrade $n 75 280 upgrade "$(if [ $((n % 2)) = 1 ]; then echo latter; else echo former; fi)"
  keep upgrade.failed "$(value failed "$LINE")"
done
summary upgrade 10 10
summary upgrade.failed 0 0
[ $BROKEN = 0 ] || tail -n 40 "$SCRATCH"/systemd.*.log
