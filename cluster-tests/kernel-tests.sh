#!/bin/bash
# Runs the unit tests that need a real kernel: the data plane contract, IPVS against ipvsadm, the
# fence and the reconcile loop. They are named in_lab_…, and each gets its own network namespace.
# Usage, inside the lab: kernel-tests.sh TEST-BINARY…
set -u
failed=0 count=0
run_test() { # BINARY NAME
  local binary=$1 name=$2
  count=$((count + 1))
  ip netns add "t$count"
  if LVS_LAB=1 ip netns exec "t$count" "$binary" --ignored --exact "$name" --nocapture >"/tmp/t$count" 2>&1 &&
    grep -q '^test result: ok. 1 passed' "/tmp/t$count"; then
    echo "ok   $name"
    sed -n 's/.*LAB /figure /p' "/tmp/t$count"
  else
    failed=$((failed + 1))
    echo "FAIL $name" && tail -n 20 "/tmp/t$count"
  fi
  ip netns del "t$count"
}
for binary in "$@"; do
  for name in $("$binary" --list | sed -n 's/^\(.*::in_lab_.*\): test$/\1/p'); do run_test "$binary" "$name"; done
done
echo "$count tests on a real kernel, $failed failed"
[ $count -gt 0 ] && [ $failed = 0 ]
