#!/bin/bash
# Two `restart` commands at once take turns, so no request fails. A killed command blocks no later
# one, and `--force` needs no quorum.
# lab: --cluster none --real-servers 1
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/pair.sh"
. "$(dirname "$0")/../../lib/systemd.sh"

restart_on() { inside "$1" /run/lvs/lvs-agent restart "${@:2}"; }
is_well() { inside "$1" /run/lvs/lvs-agent health >/dev/null 2>&1; }
restart_both() {
  local first second=0
  restart_on d1 &
  first=$!
  restart_on d2 || second=$?
  wait $first && [ $second = 0 ]
}

own_web d1 && own_web d2
form_pair < <(guide_file)
for host in d1 d2; do
  boot $host lvs-agent.service && wait_until 30 is_well $host || give_up "no agent under systemd on $host"
done
for round in 1 2; do
  wait_until 30 both is_well || give_up "the pair is not whole"
  EVERY=20 lossless "round $round" restart_both
done

inside d1 sh -c '/run/lvs/lvs-agent restart & until [ -e /var/lib/lvs-agent/restart.lock ]; do sleep 0.01; done; kill -KILL $!'
expect "a killed command does not block the other node" restart_on d2
inside d1 systemctl kill --signal STOP lvs-agent
expect "the quorum is lost" wait_until 20 eval 'inside d2 /run/lvs/lvs-agent status --json | jq -e ".cluster.quorum == false" >/dev/null'
expect "--force needs no quorum" restart_on d2 --force
