#!/bin/bash
# A start applies a file only once both directors have it. An old /etc, an empty or cut file and a new
# worker change nothing, and a reload fails for a file that was rolled back on trial.
# lab: --cluster none --real-servers 2
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/enrol.sh"
. "$(dirname "$0")/../../lib/pair.sh"

FOLDER=/etc/lvs-agent/cluster.d
reload() { show_output on "$1" lvs-agent reload; }
version() { ports_file | sed "s/weight = 2/weight = $2/" | put_file "$1" cluster.d/web.toml; }
spare() { printf '[[vip]]\nname = "spare"\ninterface = "eth0"\naddresses = ["10.0.0.101"]\nvrrp = { vrid = 52 }\n' | put_file "$1" cluster.d/spare.toml; }
has_weight() { ask "$1" export | grep -q "weight = $2"; }
restart() { stop-agent "$1" && start-agent "$1" && expect_cluster "$1 is back" d1 d2; }
crash_worker() { kill -KILL "$(agent-pids "$1" | sed -n 's/^worker //p')" && sleep 3 && expect_cluster "$1 has a new worker" d1 d2; }
warns() {
  POLL=1 expect "health warns" wait_until 20 problem d1 "$1"
  expect "with its exit code" not is_ok d1
}
stays() { sleep 3 && expect "$1" have_revision "$2" d1 d2; }

both own_web
touch "$SCRATCH/cluster.toml" && give_files d1 d2 && both set_roles 'director", "real-server'
for host in d1 d2; do on $host mkdir $FOLDER && on $host sed -i 's/cluster.toml/cluster.d/' /etc/lvs-agent/agent.toml; done
both version 2 && both spare
start-agent d1 d2 && pair_is_whole
for weight in 3 4; do both version $weight && both reload || give_up "no reload"; done

echo "== One director's disk"
version d2 2 && restart d2
warns 'on d2 is not in force'
refused "a reload of the old file" 'revision 1' on d2 lvs-agent reload
version d2 3 && restart d2
for nth in first second; do refused "the $nth reload of a restored previous file" 'revision 2' on d2 lvs-agent reload; done
version d2 4 && put_file d2 cluster.d/spare.toml </dev/null && restart d2
warns 'spare.toml is empty'
refused "a reload of an empty file" 'spare.toml is empty' on d2 lvs-agent reload
on d2 rm $FOLDER/spare.toml && restart d2
warns 'not known to be on d1'
crash_worker d2
warns 'not known to be on d1'
stays "none has changed the cluster" 3
spare d2

echo "== An edit on both"
both version 5 && crash_worker d1
stays "a new worker is no start" 3
expect "d1 restarts by command" show_output on d1 lvs-agent restart
expect "that applies the edit" wait_until 10 both has_weight 5
version d2 6 && restart d2
stays "the first restart applies nothing" 4
version d1 6 && restart d1
expect "the last one applies the edit" wait_until 10 both has_weight 6
both version 3
expect "a revert of several edits works" reload d2
expect "it is in force" wait_until 2 both has_weight 3

echo "== A trial that is rolled back"
both version 7 && on d1 lvs-agent apply $FOLDER --confirm-within 5m && sleep 1 && on d1 lvs-agent rollback || give_up "no trial"
warns 'would undo later changes'
refused "its reload" 'lvs-agent apply' on d2 lvs-agent reload
both version 8 && restart d1
warns 'may undo other changes'
stays "a start undoes no rollback" 8

echo "== The other director is removed"
reload d1 && leader=$(status d1 .cluster.leader) && lost=$(other "$leader")
version "$leader" 9 && show_output on "$leader" lvs-agent restart
wait_until 10 problem "$leader" "not known to be on $lost" || give_up "no file waits"
show_output on "$lost" lvs-agent leave --yes || give_up "$lost stays"
expect "the waiting file stays out" not wait_until 5 has_weight "$leader" 9
