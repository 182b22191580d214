#!/bin/bash
# A pair follows edits and reverts of its files, also of `roles` and after `apply`. Neither a start nor a
# reinstallation undoes a command, and neither a start nor a new worker loads a refused file.
# lab: --cluster none --real-servers 1
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/enrol.sh"
. "$(dirname "$0")/../../lib/pair.sh"

FILE=/etc/lvs-agent/cluster.toml
reload() { show_output on "$1" lvs-agent reload; }
version() { ports_file | sed "s/weight = 2/weight = $2/" | put_file "$1" cluster.toml; }
has_weight() { ask "$1" export | grep -q "weight = $2"; }
expect_weight() { expect "$1" wait_until 2 both has_weight "$2"; }
has_roles() { [ "$(status "$1" ".nodes[] | select(.name == \"$1\") | .roles | join(\",\")")" = "$2" ]; }
restart() { stop-agent "$1" && start-agent "$1" && expect_cluster "$1 is back" d1 d2; }

both own_web
guide_file >"$SCRATCH/cluster.toml"
give_files d1 d2
setting d2 '[[track]]' 'name = "own"' 'type = "command"' 'command = "true"' 'user = "nobody"' 'timeout = "5s"'
start-agent d1 d2 && pair_is_whole

echo "== Roles"
both set_roles 'director", "real-server' && both version 2
expect "d1 reloads" reload d1
restart d2
expect "a reload and a start adopt real-server" wait_until 10 both has_roles director,real-server
on d2 lvs-agent node set-roles d2 --roles director && restart d2 && reload d2
expect "an unedited agent.toml undoes no command" has_roles d2 director
wipe d2 && start-agent d2
expect_cluster "d2 is reinstalled" d1 d2
expect "nor does a reinstallation" has_roles d2 director
on d2 lvs-agent node set-roles d2 --roles director,real-server

echo "== Reverts"
for options in '' '--confirm-within 5m'; do
  both version 3 && on d1 lvs-agent apply $FILE $options && sleep 0.5 && both version 2
  expect "the other director reloads after apply $options" reload d2
  expect_weight "the revert is in force" 2
done
on d1 lvs-agent server set proxy/d1 weight=9 && on d1 sed -i '1i # a comment' $FILE
expect "a new comment reloads" reload d1
expect_weight "it is no edit" 9

echo "== A reinstallation with another file"
wipe d2 && set_roles d2 director && version d2 4 && start-agent d2
POLL=1 expect "d2 warns" wait_until 40 problem d2 'waits for a reload'
expect_weight "the command stays in force" 9
expect "so does the role" has_roles d2 director,real-server
set_roles d2 'director", "real-server' && put_file d2 cluster.toml <"$SCRATCH/cluster.toml" && restart d2
for attempt in first second; do refused "the old file of its start, the $attempt time," 'lvs-agent apply' on d2 lvs-agent reload; done
both version 5
expect "a new file reloads" both reload

echo "== A refused agent.toml"
for edit in '1i colour = 1' 's/"true"/"false"/; 1i node = "other"'; do
  on d2 sed -i.good "$edit" /etc/lvs-agent/agent.toml
  refused "the edit" agent.toml on d2 lvs-agent reload
  kill -KILL "$(agent-pids d2 | sed -n 's/^worker //p')" && sleep 5
  expect_cluster "the next worker runs" d1 d2
  expect_eq "its track" "$(status d2 '.nodes[1].tracks.own.state')" passing
  on d2 mv /etc/lvs-agent/agent.toml{.good,}
done

echo "== A refused cluster file and a power cut"
revision=$(status d1 .cluster.revision)
on d1 sed -i s/eth0/eth9/ $FILE && on d2 sed -i '/^server/d' $FILE
refused "a missing interface" eth9 on d1 lvs-agent reload
refused "a service without servers" 'no usable server' on d2 lvs-agent reload
both power-off && both power-on
for host in d1 d2; do POLL=1 expect "$host warns" wait_until 30 problem $host "on $host is not loaded"; done
expect "neither file is applied" have_revision "$revision" d1 d2
