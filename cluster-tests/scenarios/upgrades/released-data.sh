#!/bin/bash
# The agent starts on the recorded data of every release, with its configuration, members, drains and
# tokens. In one cluster below level 4, only a real server has the newest log.
# lab: --ci --cluster none --alone --memory 1536 --packages zstd:zstd -- eight clusters start in turn
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/lifecycle.sh"

RELEASES=$(readlink -f "$(dirname "$0")/../../releases")
[ "$LVS_LAB_GUEST" = yes ] || give_up "this scenario sets the clock, so it needs a guest kernel"
MIN_LEVEL=$(($(lvs-agent version --json | jq .max_level) - 1))

give_data() { # HOST STATE
  on "$1" sh -ec "rm -rf $DATA/* && cp $2/data/* $DATA && cd $DATA && zstd -qd --rm ./*.zst && chmod 600 ./*"
}

# The parts of a status that the stored state decides.
STORED='[.cluster.id, .cluster.security.authority],
  (.nodes[] | [.name, .address, .roles, .zone, .maintenance_since_unix_s]),
  (.services[] | .name as $service | .servers[] | [$service, .name, .maintenance.state, .maintenance.weight])'
TOKENS='.[] | [.id, .roles, .uses_left, .expires_unix_s]'
IDENTITIES='.[] | [.name, .access, .certificate]'
same() { diff <(jq -c "$1") <(zstd -qdcf "$2" | jq -c "$1"); } # JQ FILE: compares with the standard input

# The recorded configuration. Below level 5, services had neither of two keys that are now on by default.
recorded_configuration() { # STATE
  if [ "$(zstd -qdc "$1/status.json.zst" | jq '.cluster.level // 1')" -ge 5 ]; then
    cat "$1/export.toml"
  else
    sed '/^\[\[service\]\]$/a drain_failed = "0s"\nfail_open = false' "$1/export.toml"
  fi
}
has_configuration() { recorded_configuration "$1" | show_output on d1 lvs-agent plan --exit-code -; }
has_members() { on d1 lvs-agent status --json | same "$STORED" "$1/status.json.zst"; }
has_tokens() {
  on d1 lvs-agent token list --json | same "$TOKENS" "$1/tokens.json" &&
    on d1 lvs-agent identity list --json | same "$IDENTITIES" "$1/identities.json"
}
is_ready() { answers "$1" && [ "$(status "$1" '[.cluster | .quorum, .level, .leader] | @tsv' | xargs)" = "true $MIN_LEVEL d1" ]; }

# start_on RELEASE STATE: starts d1 on that state and r1 on its own, which is the newest.
start_on() {
  local states=$RELEASES/$1/states newest=$RELEASES/$1/states/snapshot-r1
  echo "== $1, $2"
  # Certificates and tokens expire, so return to the recording. Its tokens last 30 days.
  date -s "@$(jq '[.[].expires_unix_s] | max - 30 * 86400 + 120' "$newest/tokens.json")" >/dev/null
  give_data d1 "$states/$2" && give_data r1 "$newest" && start-agent d1 r1 || give_up "the agents do not start"
  if [ "$(zstd -qdc "$newest/status.json.zst" | jq '.cluster.voters | length')" = 5 ]; then
    # The data of the other three voters is not recorded.
    expect "$1: the state opens without a quorum" wait_until 10 eval "answers d1 && has_members $newest >/dev/null 2>&1"
    expect "$1: d1 recovers the cluster" show_output on d1 lvs-agent recover --yes
  fi
  expect "$1: d1 leads at level $MIN_LEVEL" wait_until 60 is_ready d1
  expect "$1: r1 follows" wait_until 30 is_ready r1
  expect "$1: the configuration" has_configuration "$newest"
  expect "$1: members and drains" has_members "$newest"
  expect "$1: tokens and identities" has_tokens "$newest"
  expect "$1: a change is accepted" show_output on d1 lvs-agent drain --yes http/r1
  for host in d1 r1; do
    stop-agent $host && on $host lvs-agent withdraw >/dev/null 2>&1 || give_up "$host is not cleaned up"
  done
}

for release in "$RELEASES"/*; do start_on "${release##*/}" snapshot-d1; done

# d1's log ends before half of the recorded changes, and the other director is gone.
start_on 939d5086 log-d1
