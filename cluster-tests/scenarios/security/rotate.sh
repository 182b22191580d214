#!/bin/bash
# `keys rotate` and `ca rotate` under traffic: no request fails, no node drops out, and the old key
# and CA are removed.
# lab: --timeout 900 -- two rotations under traffic, each of which waits a minute for absent nodes
. "$(dirname "$0")/../../lib.sh"

security() { status "$1" ".cluster.security | $2"; }
# Polls status once a second, alternating between the directors, until $SCRATCH/stop exists. Starts
# only one process per poll.
watch_members() {
  local from=d1 seen
  while [ ! -e "$SCRATCH/stop" ]; do
    seen=$(on $from lvs-agent status --json) || seen='"reachable":false'
    if [[ $seen =~ \"reachable\":\ ?false ]]; then echo "somebody, at ${EPOCHREALTIME}, by $from"; else echo; fi >>"$SCRATCH/samples"
    from=$(other $from)
    sleep 1
  done
}
rotates() { # NAME JQ-OF-PRESENT JQ-OF-OTHERS CMD…
  local old
  old=$(security d1 "$2")
  now_ms begun
  expect "$1 rotate" show_output on d1 lvs-agent "${@:4}"
  now_ms now
  figure "$1_rotation_ms" $((now - begun))
  settled() { [ "$(security d2 "$3 | length")" = 0 ] && [ "$(security d2 .rotating)" = null ]; }
  POLL=2 expect "the old one of $1 is gone" wait_until 120 settled "$@"
  expect_eq "d1's old one of $1" "$(security d1 "$2" | grep -cxF "$old")" 0
  expect_eq "$1 on d2 and r3" "$(security d2 "$2") $(security r3 "$2")" "$(security d1 "$2") $(security d1 "$2")"
}

rm -f "$SCRATCH/stop" && : >"$SCRATCH/samples"
everybody=$(pids d1 d2 r1 r2 r3)
traffic 400
start members watch_members
sleep 1
rotates keys .key .other_keys keys rotate
rotates ca .authority .other_authorities ca rotate
sleep 3
touch "$SCRATCH/stop"
collect members
figure looks_at_members "$(wc -l <"$SCRATCH/samples")"
expect_eq "samples with an unreachable node" "$(grep -c . "$SCRATCH/samples")" 0
expect_eq "guards and workers" "$(pids d1 d2 r1 r2 r3)" "$everybody"

# After the rotations, `apply` and a restart still work.
expect "the cluster accepts a configuration change" on d2 lvs-agent apply "$LVS_LAB_CLUSTER"
stop-agent r3 && start-agent r3
expect "r3 is back" wait_until 10 sees_reachable d1 r3
undisturbed
