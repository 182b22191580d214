#!/bin/bash
# A port that clients use and one node lacks is reported without a track, before and after a move.
# A port without clients of the VIP is not.
# lab: --cluster none --real-servers 1 --both-kernels --packages /usr/bin/python3:python3
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/pair.sh"

reported() { problem "$standby" "clients of port $1 fail whenever $standby has VIP web"; }
both own_web && both setting "$(guide_track)"
form_pair < <(guide_file)
active=$(holder) standby=$(other "$active") POLL=2

start extra on "$active" web "$active" 81 9100
start bound on "$active" python3 -c "import socket, time; kept = socket.create_server(('$VIP', 82)); time.sleep(600)"
sleep 1
start client on c probe http "http://$VIP:81/" --every 500 --for 120
start idle on c bash -c "exec sleep 600 3<>/dev/tcp/$VIP/82 4<>/dev/tcp/10.0.0.1${active#d}/9100"
expect "the standby's missing port is reported" wait_until 24 reported 81
sleep 4
expect "a program that binds the VIP may open its port later" not reported 82

on "$active" lvs-agent switchover web --wait
expect "that port is reported after the move" wait_until 16 reported 82
expect "the first report stays" reported 81
expect "a port without clients of the VIP is not reported" not reported 9100
expect "health is not OK" not is_ok "$standby"

start repaired on "$standby" web "$standby" 81 82
expect "the reports end with the fault" wait_until 12 both is_ok
