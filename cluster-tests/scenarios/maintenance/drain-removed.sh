#!/bin/bash
# A server that is removed from the file keeps its connections for the set time and gets no new ones,
# with direct routing and with NAT, and across a move of the VIP.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/changes.sh"

# open_connections SECONDS: opens two echo connections to each server.
open_connections() {
  start echo on c probe tcp "$VIP:80" --connections 6 --every 100 --for "$1"
  expect "r3 has two connections" wait_until 5 has_connections r3 2
}
without_r3() { head -n "$(($(grep -n '^name = "r3"' "$1" | cut -d: -f1) - 2))" "$1" >"$SCRATCH/two.toml"; }

expect "the cluster serves" wait_until 20 serves
edited dr 's/^scheduler = .*/scheduler = "lc"\ndrain_removed = "10s"/'
exits 0 "the new key" on d1 lvs-agent apply --wait "$SCRATCH/dr.toml"
open_connections 8
without_r3 "$SCRATCH/dr.toml"
exits 0 plan on d1 lvs-agent plan "$SCRATCH/two.toml"
said "server http/r3 drains for 10s: 2 open connections"
now_ms BEGUN
exits 0 "the removal" on d1 lvs-agent apply --wait "$SCRATCH/two.toml"
start probe on c probe http "http://$VIP/" --every 50 --for 60
expect "r3 has weight 0 on both directors" both weighs r3 0
expect "the export lacks r3" not grep -q r3 <<<"$(ask d1 export)"
expect_eq "the condition" "$(status r1 '.conditions[] | select(.code == "removed_server_draining") | .message')" "removed servers are draining: http/r3"
exits 0 switchover on d1 lvs-agent switchover
exits 0 verify on d1 lvs-agent verify
collect echo
expect_eq "connections alive" "$(value alive "$LINE")" 6
expect "r3 leaves IPVS" wait_until 10 both weighs r3 ""
now_ms NOW
expect_ge drain_ms $((NOW - BEGUN)) 10000
expect_le drain_ms $((NOW - BEGUN)) 12000
expect "r3 gives up the VIP" wait_until 2 not vip_on_lo r3
end probe && collect probe
expect_eq failed "$(value failed "$LINE")" 0
expect_eq "new requests to r3" "$(requests r3 "$LINE")" 0

echo "== With NAT and --drain; connections that outlast the drain are reset"
edited nat -e 's/^forward = .*/forward = "nat"/' -e 's/^scheduler = .*/scheduler = "rr"\nvip_probe = false/'
exits 0 NAT on d1 lvs-agent apply --wait "$SCRATCH/nat.toml"
expect "NAT works" wait_until 10 serves
expect "a client is served through NAT" wait_until 10 serves_client
open_connections 3
without_r3 "$SCRATCH/nat.toml"
exits 0 "the removal" on d2 lvs-agent apply --drain 1h "$SCRATCH/two.toml"
collect echo
expect_eq "connections alive with NAT" "$(value alive "$LINE")" 6
exits 0 "the return of r3" on d2 lvs-agent rollback --wait
expect "r3 is back" wait_until 2 serves
expect_eq "the draining servers" "$(on d1 lvs-agent history --json | jq -c .draining)" "[]"
open_connections 5
exits 0 "a short drain" on d2 lvs-agent apply --drain 1s "$SCRATCH/two.toml"
collect echo
expect_eq "connections alive after the drain" "$(value alive "$LINE")" 4
