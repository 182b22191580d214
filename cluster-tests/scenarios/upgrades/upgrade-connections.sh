#!/bin/bash
# Open connections survive the move from a holder of 0badd444 to an upgraded standby, whichever of
# the two gets the command.
# lab: --cluster none --alone --released 0badd444
. "$(dirname "$0")/../lib.sh"
. "$(dirname "$0")/../lib/open.sh"

# The lab starts the program at this path. Each host has its own /run/lvs-agent, so a link there
# chooses its build.
agent=$(readlink -f "$(command -v lvs-agent)")
mv "$agent" "$agent.new" && cp "$LVS_LAB_RELEASED_0badd444" "$agent.old" && ln -s /run/lvs-agent/program "$agent" ||
  give_up "the released binary cannot be put in place"
mkdir -p /run/lvs-agent && ln -s "$agent.new" /run/lvs-agent/program
for host in d1 d2 r1 r2 r3; do on $host ln -sfn "$agent.old" /run/lvs-agent/program; done
form-cluster "$(dirname "$0")/../../cluster.toml" || give_up "no cluster"
old=$(holder) && new=$(other "$old")
on "$new" ln -sfn "$agent.new" /run/lvs-agent/program && stop-agent "$new" && start-agent "$new"

# The old agent announces no move, so a connection may have to retransmit once.
for requester in "$old" "$new"; do
  wait_until 30 could_take "$new" && sleep 6 || give_up "$new is not ready"
  opened "$VIP:80"
  expect "a switchover on $requester succeeds" show_output on "$requester" lvs-agent switchover web --to "$new"
  survived "requested on $requester" 300
  expect "the group moves back to the old build" show_output on "$new" lvs-agent switchover web --to "$old"
done
