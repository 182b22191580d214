#!/bin/bash
# A CA rotation survives a crash of the director that began it. Two nodes that were off meanwhile
# trust only each other, name the command to rejoin, and do not advise `recover`.
# lab: -- it waits for a rotation with two absent nodes
. "$(dirname "$0")/../../lib.sh"

worker() { agent-pids "$1" | sed -n 's/^worker //p'; }
issuing() { status "$1" .cluster.security.authority; }
has_new_ca() { local now && now=$(issuing "$1") && [ -n "$now" ] && [ "$now" != null ] && [ "$now" != "$old" ]; }
has_condition() { status "$1" '.conditions[].code' | grep -qx "$2"; }
lacks_line() { ! grep -HP "$1" "$LVS_LAB_LOG"/*.agent.log; }

# With d2 off, d1 has the only copy of the new key. CAs are dated in whole seconds.
old=$(issuing d1)
absent=(d2 r3)
for host in "${absent[@]}"; do power-off "$host"; done
for host in "${absent[@]}"; do wait_until 20 not sees_reachable d1 "$host" || give_up "d1 still sees $host"; done
wait_until 20 not has_condition d1 no_quorum || give_up "d1 has no quorum"
sleep 1
pid=$(worker d1)
on d1 lvs-agent ca rotate --no-wait || give_up "the rotation did not begin"
kill -KILL "$pid"
expect "the new CA issues certificates" wait_until 20 has_new_ca r1
expect "d1 has a worker again" wait_until 10 knows d1 d1
expect "d1 still has its key" not has_condition d1 ca_key_lost

for host in "${absent[@]}"; do power-on "$host"; done
for host in "${absent[@]}"; do
  expect "$host reports that it is not trusted" wait_until 20 has_condition "$host" node_untrusted
  expect "$host does not advise a recovery" not problem "$host" "lvs-agent recover"
done
expect "d1 does not blame itself" not has_condition d1 node_untrusted
for host in "${absent[@]}"; do
  expect "$host rejoins with a token" show_output on "$host" lvs-agent join "$(address d1)" --token "$(token d1)"
  expect "$host is trusted again" wait_until 30 not has_condition "$host" node_untrusted
done
expect "both directors serve" wait_until 30 serves
expect "no error was logged but that critical condition" lacks_line ' ERROR (?!.*code="node_untrusted")'
