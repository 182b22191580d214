#!/bin/bash
# A check that fails everywhere does not empty the pool: all servers stay in rotation, or `floor` of
# them, or the sorry server answers, which may be the director itself. The sorry server also takes
# over below `quorum`. With `inhibit`, a failed server stays with weight 0.
# lab: -- the pool fails and recovers many times
. "$(dirname "$0")/../../lib.sh"

expect "the cluster serves" wait_until 20 serves
# pool PORT KEYS SERVERS: applies a service whose servers are checked on PORT.
pool() {
  {
    printf '[[vip]]\nname = "web"\naddresses = ["%s"]\ninterface = "eth0"\n' "$VIP"
    printf '[[service]]\nname = "http"\nvip = "web"\nport = 80\nscheduler = "rr"\n%b\n' "$2"
    printf '[service.check]\ntype = "tcp"\nport = %s\ninterval = "500ms"\n' "$1"
    for n in $3; do printf '[[service.server]]\nname = "r%d"\naddress = "10.0.0.2%d"\n' "$n" "$n"; done
  } >"$SCRATCH/pool.toml"
  show_output on d1 lvs-agent apply --yes "$SCRATCH/pool.toml"
}
in_pool() { [ "$(on "$(holder)" ipvsadm -Sn | grep -c -- '^-a .* -w [1-9]')" = "$1" ]; }
# wrong NAME COUNT KEYS: all checks fail under traffic, and COUNT servers stay in rotation.
wrong() {
  pool 80 "$3" "1 2 3"
  expect "$1: all servers are in rotation" wait_until 10 in_pool 3
  start probe on c probe http "http://$VIP/" --every 10 --for 8
  pool 9 "$3" "1 2 3"
  expect "$1: $2 of 3 stay in" wait_until 8 in_pool "$2"
  collect probe
  expect_eq "$1: failed requests" "$(value failed "$LINE")" 0
  expect "$1: still $2 of 3" in_pool "$2"
}
wrong "by default" 3 ""
expect_eq "the conditions" "$(status r2 '[.conditions[] | select(.subject == "http" and (.covered_by | not)) | .code] | join(" ")')" service_down
wrong "floor of one" 1 "floor = 1"
kept() { on "$1" lvs-agent status --json | grep -q "still receiving traffic because too few servers would remain"; }
expect "status reports why it stays" kept d1
expect "on a real server, too" kept r2
expect_eq "problems of the pool there" "$(status r2 '.problems[] | select(test("no server in rotation|none in rotation"))')" ""
wrong "floor of two" 2 "floor = 2"

pool 80 '[service.sorry_server]\naddress = "10.0.0.23"\nport = 80\nsource_nat = true' "1 2"
expect "sorry server: both servers are in, and it is not" wait_until 10 in_pool 2
pool 9 '[service.sorry_server]\naddress = "10.0.0.23"\nport = 80\nsource_nat = true' "1 2"
sorry() { on "$(holder)" ipvsadm -Ln | grep -q "10.0.0.23:80 .*Masq"; }
expect "sorry server: it is in alone" wait_until 8 sorry
expect "sorry server: the others are out" in_pool 1
start probe on c probe http "http://$VIP/" --every 10 --for 2
collect probe
expect_eq "sorry server: failed requests" "$(value failed "$LINE")" 0
expect_ge "sorry server: its requests" "$(requests r3 "$LINE")" 199

# A director can be its own sorry server: the local web server of the current holder answers.
for host in d1 d2; do start web-$host on $host web $host 80; done
pool 9 '[service.sorry_server]\naddress = "127.0.0.1"' "1 2"
itself() { on "$1" ipvsadm -Ln | grep -q "127.0.0.1:80 .*Route"; }
expect "director itself: it is in" wait_until 8 both itself
expect "director itself: the others are out" in_pool 1
former=$(holder) next=$(other "$(holder)")
start probe on c probe http "http://$VIP/" --every 10 --for 4
sleep 1
expect "director itself: the VIP moves to $next" show_output on d1 lvs-agent switchover web --to "$next" --wait
collect probe
expect_le "director itself: outage (ms)" "$(value outage_ms "$LINE")" 1100
for host in "$former" "$next"; do expect_ge "director itself: requests of $host" "$(requests "$host" "$LINE")" 50; done
expect "director itself: the web servers ran to the end" end web-d1 web-d2
pool 80 '[service.sorry_server]\naddress = "10.0.0.23"\nport = 80\nsource_nat = true' "1 2"
expect "sorry server: it goes when the others are back" wait_until 25 in_pool 2

# Below `quorum` the sorry server takes over, although one server is healthy.
pool 80 'quorum = 2\n[service.sorry_server]\naddress = "10.0.0.23"\nport = 80\nsource_nat = true' "1 2"
expect "quorum: both servers are in rotation" wait_until 10 in_pool 2
crash-web r2
expect "quorum: with one server left the sorry server is in rotation" wait_until 5 sorry
expect "quorum: it is in alone" in_pool 1
start probe on c probe http "http://$VIP/" --every 10 --for 2
collect probe
expect_eq "quorum: failed requests" "$(value failed "$LINE")" 0
expect_eq "quorum: requests of r1" "$(requests r1 "$LINE")" 0
gives_way() { on "$1" lvs-agent explain http/r1 | tr -s '\n ' ' ' | grep -q "is below its quorum"; }
expect "quorum: a director explains why r1 is out" gives_way d1
expect "quorum: another member does, too" gives_way r1
start-web r2
expect "quorum: both servers are back" wait_until 10 in_pool 2

pool 80 'inhibit = true' "1 2 3"
expect "inhibit: all servers are in rotation" wait_until 10 in_pool 3
crash-web r1
inhibited() { on "$(holder)" ipvsadm -Ln | awk '$2 == "10.0.0.21:80" && $4 == 0 { found = 1 } END { exit !found }'; }
expect "inhibit: r1 stays with weight 0" wait_until 5 inhibited
start probe on c probe http "http://$VIP/" --every 10 --for 2
collect probe
expect_eq "inhibit: failed requests" "$(value failed "$LINE")" 0
reports_inhibit() { on d1 lvs-agent status --json | grep -q "kept in IPVS with weight 0"; }
expect "inhibit: status reports it" reports_inhibit
start-web r1
expect "inhibit: r1 has its weight again" wait_until 10 not inhibited
