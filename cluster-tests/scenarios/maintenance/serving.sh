#!/bin/bash
# A file on a real server drains it, stops it or lowers its weight. Both directors follow at once,
# no request fails, and deleting the file restores the server.
. "$(dirname "$0")/../../lib.sh"

set_override() { on "$1" sh -c "echo '$3' >/run/lvs-agent/$2"; }
clear_override() { on "$1" rm "/run/lvs-agent/$2"; }
column() { on "$1" ipvsadm -Ln | awk -v server="$(address "$2"):80" '$1 == "->" && $2 == server { print $4 }'; }
weighs() { [ "$(column "$1" "$2")" = "$3" ]; }
explain_shows() { on d2 lvs-agent explain "$1" | grep -qE -- "$2"; }
# follows NAME SERVER WEIGHT: expects this weight in both kernels within 500 ms.
follows() {
  expect "$1: both directors follow" wait_until 5 both weighs "$2" "$3"
  expect_le "ms: $1" "$WAITED" 500
}

sed -e 's/^scheduler = .*/scheduler = "wrr"/' -e 's/^weight = 1$/weight = 10/' "$LVS_LAB_CLUSTER" >"$SCRATCH/wrr.toml"
show_output on d1 lvs-agent apply "$SCRATCH/wrr.toml"
expect "the cluster serves" wait_until 20 serves
for n in 1 2 3 4 5 6; do start "echo$n" on c probe tcp "$VIP:80" --every 50 --for 20; done
start probe on c probe http "http://$VIP/" --every 20 --for 60
sleep 1

set_override r1 serving drain
follows drain r1 0
start drained on c probe http "http://$VIP/" --every 20 --for 2
collect drained
expect_eq "requests to a drained server" "$(requests r1 "$LINE")" 0
expect "explain names the file" wait_until 5 explain_shows r1 "r1 .its own agent.: up .*drained by /run/lvs-agent/serving"
expect "explain shows the weight" explain_shows r1 "0 set by its own agent, 10 in the cluster file"
on d1 lvs-agent status
set_override r1 serving "weight 30%"
follows "30%" r1 3
clear_override r1 serving
follows "back" r1 10

for n in 1 2 3 4 5 6; do
  collect "echo$n"
  expect_eq "end of connection $n" "$(value end "$LINE")" alive
done
expect "the probe ran to the end" end probe
collect probe
expect_eq "failed requests" "$(value failed "$LINE")" 0

set_override r2 serving.http stop
# Like any failed server, it stays with weight 0 for its open connections.
follows stop r2 0
expect "explain shows the stop" wait_until 5 explain_shows r2 "stopped by /run/lvs-agent/serving.http"
clear_override r2 serving.http
expect "r2 is back" wait_until 20 both sends_to r2

set_override r3 serving nonsense
expect "invalid content is reported" wait_until 5 explain_shows r3 "write drain, stop or weight 50%"
expect "r3 is in" both weighs r3 10
events() { on d2 lvs-agent events | grep -qE -- "$1"; }
expect "there is an event for the drain" events 'http/r1: local override on r1: drained by'
expect "there is an event for its end" events 'http/r1: local override on r1: back in service'
