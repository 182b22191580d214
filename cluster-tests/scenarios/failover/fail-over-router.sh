#!/bin/bash
# Outage for a client behind a router, whose ARP cache matters, when the holder loses power. Covers
# the fast and lan profiles and keepalived.
# lab: --figures --cluster none --timeout 300
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/phases.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"
. "$(dirname "$0")/../../lib/router.sh"

PROBE=(ip netns exec far probe http "http://$VIP/")
router_setup
keepalived_as 50ms
sleep 2
for ((n = 1; n <= TIMES; n++)); do keepalived_off_and_on router.keepalived_50ms $n "$PERIOD" 3; done
keepalived_teardown
keepalived_as default
routes_to_router
sleep 2
for ((n = 1; n <= TIMES; n++)); do keepalived_off_and_on router.keepalived_default $n "$PERIOD" 6; done
keepalived_teardown
routes_to_router

for profile in fast lan; do
  form_with $profile
  for ((n = 1; n <= TIMES; n++)); do off_and_on router.$profile $n "$(renewal_ms $profile)"; done
  expect "the router sends to the VIP's holder" router_knows
done

summary router.fast - 150
summary router.lan - 350
summary router.keepalived_50ms - -
summary router.keepalived_default - -
