#!/bin/bash
# In the events of an ordinary day, the agent with its defaults fails no more requests, breaks no
# more connections and leaves no more hanging than keepalived. HAProxy runs beside them for
# comparison.
# lab: --cluster none --alone --figures --timeout 1800 --packages haproxy:haproxy,/usr/bin/python3:python3 -- fourteen events on ten services
#
# To run a part: EVENTS="crash pause" SCHEDULERS=rr METHODS=nat scripts/lab scenario ordinary-day
# The events are in lib/ordinary-day/events.sh. clients.log in $LVS_LAB_OUT has the details.
. "$(dirname "$0")/../lib.sh"
. "$(dirname "$0")/../lib/ordinary-day/day.sh"

play_day
