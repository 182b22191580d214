#!/bin/bash
# `apply --verify` rolls back a wrong port in a service, a server or a check, and keeps a change that
# works without failing a request.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/changes.sh"

expect "the cluster serves" wait_until 20 serves
edited good 's/^scheduler = .*/scheduler = "rr"/'
traffic 30
exits 0 "a good change" on d1 lvs-agent apply --verify "$SCRATCH/good.toml"
expect_eq "its deadline" "$(on d1 lvs-agent history --json | jq .confirm_by_unix_s)" null
exits 0 "the change back" on d2 lvs-agent apply --verify --wait --json "$LVS_LAB_CLUSTER"
undisturbed

# breaks NAME WORDS OUTAGE_MS OPTION…: NAME.toml is rolled back, for a reason that matches WORDS.
breaks() {
  start probe on c probe http "http://$VIP/" --every 50 --for 60
  exits 13 "$1" on d1 lvs-agent apply --verify "${@:4}" "$SCRATCH/$1.toml"
  said "service http: .*$2"
  expect "the configuration is back" has_lab_file d2
  expect "clients are served" wait_until 5 serves_client
  end probe && collect probe
  expect_le "outage_ms_$1" "$(value outage_ms "$LINE")" "$3"
  expect "all servers are back" wait_until 30 serves
}
edited service_port 's/^port = 80/port = 81/'
breaks service_port "former address and port" 4000 --yes
# The health checks pass, so only the probe through the VIP can notice.
edited server_port -e 's/^forward = .*/forward = "nat"\nsource_nat = true/' -e 's/^weight = 1/port = 81/' -e 's/^path = .*/&\nport = 80/'
breaks server_port "fails through its VIP" 10000
edited check_port 's/^path = .*/&\nport = 81/'
breaks check_port "no healthy server" 8000
expect_eq "the last entry" "$(newest d1 '[.source, .message] | join(": ")')" "rollback: --verify: service http failed"
