#!/bin/bash
# Joins are rejected without a token; with a used, expired, revoked, forged, damaged or foreign
# token; when replayed; and with a name that is taken.
# lab: --cluster none --real-servers 6 --timeout 900 -- it waits out the rate limit between attempts, and a minute for a token to expire
. "$(dirname "$0")/../../lib.sh"

form-cluster --hosts d1,d2,r1,r2,r3 || give_up "no cluster"
# r6 forms its own cluster, whose tokens are valid but belong to another CA.
set_roles r6 director && start-agent r6
wait_until 5 answers r6
foreign=$(on r6 lvs-agent init --json | jq -r .token.token)
start-agent r4 && start-agent r5
wait_until 5 answers r4 && wait_until 5 answers r5
# Outside a cluster: a real server cannot run `init`, and all other commands give the same error.
refused "init on a real server" 'r4 is not a director: agent.toml has `roles = \["real-server"\]`.*add "director" to `roles`' on r4 lvs-agent init
expect_eq "CA files left on r4" "$(on r4 sh -c 'ls /var/lib/lvs-agent | grep -c "^ca-"')" 0
for command in "node list" "node list --json" "node remove r1 --yes" "token list" export leave "keys rotate"; do
  # shellcheck disable=SC2086
  on r4 lvs-agent $command >"$SCRATCH/last-output" 2>&1
  expect_eq "the exit code of $command outside of a cluster" $? 5
  expect "$command outside of a cluster reports what to do" grep -qF 'not in a cluster: run `lvs-agent init`, or `lvs-agent join' "$SCRATCH/last-output"
done
refused "leave on the only node of a cluster" "r6 is the only node of cluster .* ends with it.*--yes" on r6 lvs-agent leave </dev/null
expect "r6's cluster is still there" knows r6 r6
short=$(token d1 --ttl 1m)
now_ms short_made
once=$(token d1)
on d1 lvs-agent token create --json >"$SCRATCH/revoked"
revoked=$(jq -r .token "$SCRATCH/revoked")
on d1 lvs-agent token revoke "$(jq -r .id "$SCRATCH/revoked")"
forged=$(forge-token "$(status d1 .cluster.security.authority)")
before=$(members d1)
traffic 300

# attempt NAME WORDS TOKEN: r4 is rejected with WORDS, and the cluster logs it. Then waits out the
# rate limit.
attempt() {
  mark
  refused "$1" "$2" on r4 lvs-agent join 10.0.0.11 --token "$3"
  sleep 1
  expect "the cluster has logged $1" logged "$LOG" d1 d2 r1 r2 r3
  sleep 8
}
LOG='(refused|rejected).*from=10\.0\.0\.24'
# The node's own agent rejects this without contacting the cluster.
refused "a node without a token" "token create" on r4 lvs-agent join 10.0.0.11
sleep 8
attempt "a forged token" "not valid|token create" "$forged"
attempt "a revoked token" "not valid|revoked" "$revoked"
case $once in *a) damaged=${once%?}b ;; *) damaged=${once%?}a ;; esac
refused "a damaged token" "damaged" on r4 lvs-agent join 10.0.0.11 --token "$damaged"
refused "r4's own address as its seed" "10.0.0.24:7400 is this node itself: .*lvs-agent init" on r4 lvs-agent join 10.0.0.24 --token "$once"
refused "a seed where no agent is in a cluster" "10.0.0.25:7400: cannot connect: " on r4 lvs-agent join 10.0.0.25 --token "$once"
expect_eq "mentions of the seed's address" "$(grep -o 10.0.0.25 "$SCRATCH/last-output" | wc -l)" 1
refused "another cluster's token" "another cluster|other cluster|ca" on r4 lvs-agent join 10.0.0.11 --token "$foreign"
sleep 8

start capture capture "$SCRATCH/join.pcap" --for 6
sleep 1
expect "r5 joins with the token that r4 will try" on r5 lvs-agent join 10.0.0.11 --token "$once"
collect capture
attempt "a token that is used up" "not valid|used" "$once"
joined=$(members d1)
on c replay "$SCRATCH/join.pcap" --only raft | tee "$SCRATCH/replayed"
sleep 2
expect_ge replayed_connections "$(value connections "$(cat "$SCRATCH/replayed")")" 1
expect_eq "the members after a captured join was sent again" "$(members d1)" "$joined"
expect_eq "the members but for r5" "${joined/ r5/}" "$before"

# Wait until the token is a minute old.
now_ms now
sleep $(((62000 - now + short_made) / 1000 + 1))
attempt "an expired token" "expired|not valid" "$short"

stop-agent r4 && set_roles r4 director && start-agent r4
wait_until 5 answers r4
attempt "a director with a real server's token" "token create --roles director" "$(token d1 --roles real-server)"
stop-agent r4 && set_roles r4 real-server && renamed r4 r1 && start-agent r4
wait_until 5 answers r4
attempt "a second r1" "r1" "$(token d1)"
expect "the name that is taken is named with its address" grep -q 10.0.0.21 "$SCRATCH/last-output"
stop-agent r4 && renamed r4 r4 && start-agent r4
wait_until 5 answers r4

good=$(token d1)
# Discard the output of the previous attempt.
tries=0 && : >"$SCRATCH/last-output"
# `join` may wait the limit out by retrying, which only the log shows.
LIMITED='too many (requests|recent attempts)' && mark
while [ $tries -lt 40 ] && ! grep -qE "$LIMITED" "$SCRATCH/last-output" && ! logged "$LIMITED" r4; do
  tries=$((tries + 1))
  on r4 lvs-agent join 10.0.0.11 --token "$forged" >"$SCRATCH/last-output" 2>&1
done
cat "$SCRATCH/last-output"
expect_ge attempts_until_rate_limited $tries 2
expect_le attempts_until_rate_limited $tries 39
sleep 40
expect "r6 leaves with --yes, which ends its cluster" show_output on r6 lvs-agent leave --yes
expect "r4 joins with a good token" on r4 lvs-agent join 10.0.0.11 --token "$good"
expect "r4 is reachable" wait_until 10 sees_reachable d1 r4
expect "no token is in a log" not grep -l "lvs1_" "$LVS_LAB_LOG"/*.agent.log
undisturbed
