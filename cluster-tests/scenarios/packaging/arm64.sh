#!/bin/bash
# The arm64 build forms a cluster on Debian's arm64 kernel, is healthy, and fails over within 500 ms
# when the holder loses power. The former holder rejoins from its disk.
# lab: --emulate bookworm/arm64 --time real --real-servers 1 --cluster none --rarely --timeout 1800 -- it cross-builds, and the machine is emulated
. "$(dirname "$0")/../../lib.sh"
POLL=0.5

expect_eq machine "$(uname -m)" aarch64
sed '/^name = "r2"/,$d' "$LVS_LAB_CLUSTER" | sed '$d' >"$SCRATCH/cluster.toml"
form-cluster "$SCRATCH/cluster.toml" || give_up "the cluster does not form"
is_healthy() { on r1 lvs-agent health >/dev/null; }
expect "health is OK" wait_until 20 is_healthy
expect "the VIP serves" serves_client

first=$(holder)
expect_eq "why $first has no fence" "$(status "$first" .no_fence)" null
start watch watch-holders --every 10 --for 3
start probe on c probe http "http://$VIP/" --every 10 --for 3
sleep 1
power-off "$first"
collect probe
expect_le failover_outage_ms "$(value outage_ms "$LINE")" 500
collect watch
expect_eq "most holders at a time" "$(value holders_max "$LINE")" 1
expect "the VIP has moved" holds "$(other "$first")"
expect "it serves there" serves_client

power-on "$first"
expect "$first has its server again" wait_until 20 sends_to "$first" r1
expect "health is OK again" wait_until 20 is_healthy
