#!/bin/bash
# `apply --verify` judges each changed server, also with one director, so that nothing can probe the
# VIP, and with a health check that runs every five minutes.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/changes.sh"

edited slow 's/^interval = .*/interval = "5m"\nretry = "1m"\nport = 80/'
# variant NAME SED_ARGUMENT…: writes NAME.toml, an edited copy of slow.toml.
variant() { sed "${@:2}" "$SCRATCH/slow.toml" >"$SCRATCH/$1.toml"; }
# verified CODE NAME SECONDS: expects this exit code for NAME.toml, within that time.
verified() {
  now_ms BEGUN
  exits "$1" "$2" on d1 lvs-agent apply --verify "$SCRATCH/$2.toml"
  now_ms NOW
  expect_le "verify_ms_$2" $((NOW - BEGUN)) $(($3 * 1000))
}
serves_all() { [ "$(value failed "$(on c probe http "http://$VIP/" --every 50 --for 1)")" = 0 ]; }
LVS_LAB_CLUSTER=$SCRATCH/slow.toml
form-cluster --hosts d1,r1,r2,r3 "$SCRATCH/slow.toml" || give_up "no cluster"
expect "the cluster serves" wait_until 20 sends_to_all d1

echo "== Two of three servers get a closed port, and pass their checks"
nat='s/^forward = .*/forward = "nat"\nsource_nat = true/'
variant ports -e "$nat" -e '/^name = "r[23]"/a port = 81'
verified 13 ports 8
said "not their VIPs: http"
said "service http: servers fail: r2 .*:81: connection refused.*, r3 "
expect "clients are served" wait_until 3 serves_all

echo "== With direct routing, a further port that is closed"
variant more '0,/^port = 80/s//port = [80, 81]/'
verified 13 more 8
said "r1 .refuses connections to $VIP:81"

echo "== A wrong check needs a minute to take its servers out"
variant check 's/^status = .*/status = [204]/'
verified 13 check 20
said "has not passed its health check"
expect "clients are served" serves_all

echo "== A good change does not wait for the interval, or for a server that was broken before"
crash-web r3
variant good -e 's/^scheduler = .*/scheduler = "rr"/'
verified 0 good 10
said "not verified.*http/r3"
