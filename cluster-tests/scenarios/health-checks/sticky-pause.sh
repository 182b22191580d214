#!/bin/bash
# Sticky clients stay on a server that pauses for 3 s, also while another server is down, and when only
# the active director misses it. They leave a crashed program at once, and a dead machine within 5 s.
# A restart moves only those that connect during it.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/open.sh"

more_clients
CLIENTS=$(seq 201 206)
sed 's/^port = 80/&\npersistence = { timeout = "30m" }/; s/^scheduler = .*/scheduler = "rr"/' "$LVS_LAB_CLUSTER" >"$SCRATCH/cluster.toml"
show_output on d1 lvs-agent apply --wait "$SCRATCH/cluster.toml" && wait_until 20 serves || give_up "the cluster does not serve"
where() { mapping "http://$VIP/"; }
# ask_often: every client keeps connecting, until `end asking`.
ask_often() {
  start asking on c bash -c 'while sleep 0.4; do for n; do (exec curl -s -m 0.3 --interface "10.0.0.$n" "http://$0/" >/dev/null) & done; done' "$VIP" $CLIENTS
}
# stays CASE SERVER CMD…
stays() {
  local before
  before=$(where)
  expect "$1: $2 has clients" grep -q "$2" <<<"$before"
  ask_often && "${@:3}"
  POLL=0.5 expect "$1: $2 is back" wait_until 20 both sends_to "$2"
  sleep 1.5 && end asking
  expect_eq "$1: the clients' servers" "$(where)" "$before"
}
miss() { blind "$(holder)" "$1" && sleep 4 && restore_path "$(holder)"; }
has_left() { [[ $(where) != *@($1|none)* ]]; }

stays "a pause" r1 pause_machines 3 r1
stays "a second pause" r1 pause_machines 3 r1
stop-agent r2
stays "a pause without an agent" r2 pause_machines 3 r2
start-agent r2
stays "a disagreement" r3 miss r3

before=$(where)
crash-web r1 && sleep 0.3 && start-web r1 && sleep 0.3
expect_eq "the clients' servers just after a restart" "$(where)" "$before"
POLL=1 wait_until 20 serves || give_up "r1 does not return from its restart"

crash-web r1 && sleep 0.3
expect "the clients of a crashed program move" has_left r1
stays "a pause beside that" r2 pause_machines 3 r2
start-web r1
POLL=1 wait_until 70 serves || give_up "r1 does not return"

power-off r3 && sleep 5
expect "the clients of a dead machine move" has_left r3
