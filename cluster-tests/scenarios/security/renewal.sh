#!/bin/bash
# Certificates renew automatically. Three weeks pass under traffic, six with r3 off, and nine with
# all nodes off. No node drops out.
# lab: --alone --timeout 900 -- it waits four times for the renewal check, which runs once a minute
. "$(dirname "$0")/../../lib.sh"

DAY=86400
expires() { status d1 ".nodes[] | select(.name == \"$1\") | .certificate_expires_unix_s"; }
# good_for DAYS NODE…: true if these nodes' certificates are valid for at least DAYS.
good_for() {
  local now=${EPOCHSECONDS} name
  for name in "${@:2}"; do [ "$(expires "$name")" -ge $((now + $1 * DAY)) ] 2>/dev/null || return 1; done
}
# looks HOST…: triggers the renewal check now.
looks() { local host && for host in "$@"; do kill -HUP "$(agent-pids "$host" | awk '$1 == "guard" { print $2 }')"; done && sleep 3; }
advance() { clock-ahead $(($1 * DAY)) || give_up "the clock cannot be set: this scenario needs a guest kernel"; }

everybody=$(pids d1 d2 r1 r2 r3)
expect "certificates are valid for more than 29 days" good_for 29 d1 d2 r1 r2 r3
traffic 300
sleep 1
# Nothing is renewed before two thirds of the lifetime.
advance 18 && looks d1 d2 r1 r2 r3
expect "nothing is renewed after 18 days" not good_for 13 d1
mark
advance 3
expect "all are renewed after 21 days" wait_until 70 good_for 29 d1 d2 r1 r2 r3
figure renewed_ms "$WAITED"
expect "it is logged" logged "certificate renewed" r3
expect_eq "guards and workers" "$(pids d1 d2 r1 r2 r3)" "$everybody"
expect_eq "unreachable nodes" "$(unreachable_nodes d1)$(unreachable_nodes d2)" ""
undisturbed

# r3 is off until its certificate has expired.
power-off r3
for _ in 1 2; do advance 21 && looks d1 d2 r1 r2; done
expect "the others have renewed theirs meanwhile" wait_until 5 good_for 29 d1 d2 r1 r2
power-on r3
in_service() { sees_reachable d1 r3 && both sends_to r3; }
expect "r3 comes back by itself, with an expired certificate" wait_until 60 in_service
figure back_after_42_days_ms "$WAITED"
expect "r3 has another certificate" wait_until 10 good_for 29 r3
# All nodes are off until every certificate has expired.
for host in d1 d2 r1 r2 r3; do power-off $host; done
advance 63
for host in d1 d2 r1 r2 r3; do power-on $host; done
expect "a whole cluster comes back after 63 days" wait_until 60 serves
figure all_back_after_63_days_ms "$WAITED"
expect "all have other certificates" wait_until 90 good_for 29 d1 d2 r1 r2 r3
expect "the cluster accepts a configuration change" on d1 lvs-agent apply "$LVS_LAB_CLUSTER"
