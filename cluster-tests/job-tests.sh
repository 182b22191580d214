#!/bin/bash
# Tests start_job and finish_job of scripts/lib/common.sh. It chooses pids, so scripts/check runs it in a
# PID namespace of its own.
. "$(dirname "$0")/../scripts/lib/common.sh"
. "$ROOT/cluster-tests/lib.sh"

# late CMD…: runs CMD as a job, and asks for the result after another child has had its pid.
late() (
  start_job "$@"
  while kill -0 "$JOB" 2>/dev/null; do sleep 0.05; done
  echo $((JOB - 1)) >/proc/sys/kernel/ns_last_pid
  sleep 0.01
  finish_job waiting 2>"$SCRATCH/said"
)
early() (start_job "$@" && finish_job waiting)
killed() (start_job sleep 60 && kill -KILL -- "-$JOB" && finish_job waiting)
abandoned() (start_job sh -c "sleep 0.2; touch $SCRATCH/survived")

expect "a job that ended long ago has succeeded" late true
expect "a job that failed long ago has failed" not late die 3 "no space"
expect "its output is shown" grep -q "no space" "$SCRATCH/said"
expect "a running job is awaited" early sh -c "sleep 0.3; touch $SCRATCH/done"
expect "it has done its work" test -e "$SCRATCH/done"
expect "a killed job has failed" not killed 2>/dev/null
abandoned && sleep 0.4
expect "a job ends with its script" not test -e "$SCRATCH/survived"
rm -r "$SCRATCH"
