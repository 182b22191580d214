#!/bin/bash
# One node's Raft log is truncated or overwritten. The node either refuses to start and names the
# file, or rejoins cleanly. The others are unaffected.
. "$(dirname "$0")/../../lib.sh"

log=/var/lib/lvs-agent/raft.redb
back() { answers "$1" && [ "$(status "$1" '[.nodes[] | select(.reachable)] | length')" = 5 ]; }
three_voters() { [ "$(status "$1" '[.nodes[] | select(.reachable and .voter)] | length')" = 3 ]; }
decided() { back "$1" || grep -qs $log "$LVS_LAB_LOG/$1.agent.log"; }
start probe on c probe http "http://$VIP/" --every 10 --for 20
start watch watch-holders --for 20
for damage in truncated overwritten; do
  node=$(if [ $damage = truncated ]; then echo r1; else other "$(holder)"; fi)
  on "$node" test -s $log || give_up "$node has no $log"
  stop-agent "$node"
  size=$(on "$node" stat -c %s $log)
  case $damage in
  truncated) on "$node" truncate -s $((size / 2)) $log ;;
  overwritten) on "$node" dd if=/dev/urandom of=$log bs=4096 count=$((size / 4096)) conv=notrunc status=none ;;
  esac
  clear_log "$node"
  start-agent "$node"
  wait_until 10 decided "$node"
  if back "$node"; then
    figure "$damage" "rejoined_after_${WAITED}_ms"
    verdict yes "$node rejoins with a log that was $damage"
  else
    figure "$damage" refused
    expect "$node names the file it refuses" grep -q $log "$LVS_LAB_LOG/$node.agent.log"
    agent-pids "$node" >/dev/null && stop-agent "$node" --signal KILL
    # Follow the advice in the error message.
    on "$node" sh -c "mkdir -p /var/lib/lvs-agent/away && mv $log /var/lib/lvs-agent/identity.json /var/lib/lvs-agent/away" || give_up "the files of $node stay"
    start-agent "$node"
    seed=$(if [ "$node" = d1 ]; then echo d2; else echo d1; fi)
    expect "$node joins again, without a token" wait_until 10 on "$node" lvs-agent join "$(address $seed)"
    expect "$node is back without its log" wait_until 20 back "$node"
    # It joins under a new ID. Until that replaces the old one as a voter, no other voter may fail.
    expect "three reachable nodes vote again" wait_until 10 three_voters "$seed"
  fi
done
collect probe
expect_eq failed "$(value failed "$LINE")" 0
collect watch
expect_eq "most holders at a time" "$(value holders_max "$LINE")" 1
