#!/bin/bash
# A reload refuses a track whose script cannot run. If the program of a track without a weight is
# missing on both directors, the VIP stays and both say why.
# lab: --cluster none --real-servers 1
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/enrol.sh"
. "$(dirname "$0")/../../lib/pair.sh"

SCRIPT=/etc/lvs-agent/checks/ok.sh
add_track() {
  on "$1" sh -c "mkdir -p ${SCRIPT%/*} && printf '#!/bin/sh\n' >$SCRIPT && chmod 644 $SCRIPT"
  printf '%s\n' '[scripts]' 'user = "nobody"' "directory = \"${SCRIPT%/*}\"" \
    '[[track]]' 'name = "ok"' 'type = "script"' 'script = "ok.sh"' | on "$1" sh -c 'cat >>/etc/lvs-agent/agent.toml'
}
is_refused() { ! on "$1" lvs-agent reload >"$SCRATCH/reload" 2>&1 && grep 'chmod a+rx' "$SCRATCH/reload"; }
load_track() { on "$1" chmod 755 $SCRIPT && on "$1" lvs-agent reload; }

floating_file >"$SCRATCH/cluster.toml"
give_files d1 d2
start-agent d1 d2 && pair_is_whole
both add_track
expect "a script without execute permission is refused" both is_refused
expect "the repaired one is loaded" both load_track
pair_is_whole

on d1 rm $SCRIPT && on d2 rm $SCRIPT
expect "both directors name the missing script" wait_until 10 both problem 'track ok is unable to run'
sleep 5
expect "one of them has the VIP" held
