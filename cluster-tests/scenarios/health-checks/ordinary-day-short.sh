#!/bin/bash
# In a graceful stop, a paused machine and a load peak, the agent with its defaults harms clients no
# more than keepalived does. This is a part of ordinary-day.
# lab: --ci --cluster none --alone --packages haproxy:haproxy,/usr/bin/python3:python3 -- three events on five services
. "$(dirname "$0")/../../lib.sh"
: "${EVENTS:=graceful pause peak}" "${SCHEDULERS:=rr}"
. "$(dirname "$0")/../../lib/ordinary-day/day.sh"

prepare_day
play_day agents usual
print_tables
expect_no_worse agent keepalived
