#!/bin/bash
# A web server that flaps every two seconds causes at most four IPVS changes a minute. `explain`
# shows why it is held back, and it returns once it is stable.
# lab: -- it waits for the hold time to pass
. "$(dirname "$0")/../../lib.sh"

expect "the cluster serves at first" wait_until 20 serves
# edges SECONDS: counts how often r1 enters or leaves rotation on d1.
edges() {
  local end now before after count=0
  now_ms now
  end=$((now + $1 * 1000)) before=in
  while [ "$now" -lt "$end" ]; do
    if sends_to d1 r1; then after=in; else after=out; fi
    [ "$after" = "$before" ] || count=$((count + 1))
    before=$after
    sleep 0.1
    now_ms now
  done
  echo $count
}
start edges edges 60
for _ in $(seq 15); do
  crash-web r1
  sleep 2
  start-web r1
  sleep 2
  on d1 lvs-agent explain http/r1 >>"$SCRATCH/explained"
done
collect edges
expect_le "changes of the kernel within a minute" "$LINE" 4
expect_ge "changes of the kernel within a minute" "$LINE" 3
expect "explain showed why it is out" grep -m 1 "held back for flapping" "$SCRATCH/explained"
expect "explain showed how long it must stay up" grep -m 1 "must stay up for up to .* more" "$SCRATCH/explained"
expect "it is back once it stays up" wait_until 70 both sends_to r1
