#!/bin/bash
# In the events of an ordinary day, the agent with its defaults fails no more requests, breaks no
# more connections and leaves no more hanging than keepalived, whether that has its usual settings
# or is tuned. Nor does it fail more requests than tuned HAProxy. A cluster with agentless servers
# runs for comparison.
# lab: --cluster none --alone --figures --timeout 3600 --packages haproxy:haproxy,/usr/bin/python3:python3 -- fourteen events on ten services, twice
#
# To run a part: EVENTS="crash pause" SCHEDULERS=rr METHODS=nat scripts/lab scenario ordinary-day
# The events are in lib/ordinary-day/events.sh. clients.log in $LVS_LAB_OUT has the details.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/ordinary-day/day.sh"

prepare_day
play_day agentless usual
count_checks
forget_all
play_day agents tuned
count_checks
print_tables
expect_no_worse agent keepalived
expect_no_worse agent keepalived_tuned
expect_no_more_failures agent haproxy_tuned
expect_no_worse agent_agentless keepalived
