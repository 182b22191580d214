#!/bin/bash
# Outage when the holder loses power: minimum, median and maximum over shifted renewal phases, with
# the fast and lan profiles. The long form also measures keepalived.
# lab: --cluster none --timeout 900 -- the long form powers a director off 80 times
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/phases.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"

if [ -n "${LVS_LONG:-}" ]; then
  keepalived_as default
  sleep 2
  for ((n = 1; n <= TIMES; n++)); do keepalived_off_and_on power_off.keepalived_default $n "$PERIOD" 6; done
  keepalived_teardown
  # The usual interval would add a twentieth to the shortest of the following outages.
  EVERY_MS=1
  keepalived_as 50ms
  sleep 2
  for ((n = 1; n <= TIMES; n++)); do keepalived_off_and_on power_off.keepalived_50ms $n "$PERIOD" 2; done
  keepalived_teardown
fi

for profile in fast lan; do
  form_with $profile
  for ((n = 1; n <= TIMES; n++)); do off_and_on power_off.$profile $n "$(renewal_ms $profile)" "$(short_or_long 3 2)"; done
done

summary power_off.fast "$(median 100)" 125
summary power_off.lan "$(median 280)" 330
if [ -n "${LVS_LONG:-}" ]; then
  summary power_off.keepalived_50ms - -
  summary power_off.keepalived_default - -
fi
