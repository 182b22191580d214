# Library for measurements. Repeats a fault within one boot, each time at a different phase of the
# lease renewals or VRRP advertisements, and reports minimum, median and maximum.
# shellcheck shell=bash

# Repetitions: three as a functional test, twenty for a figure.
TIMES=${TIMES:-$(short_or_long 3 20)}

sleep_ms() { sleep "$(printf '%d.%03d' $(($1 / 1000)) $(($1 % 1000)))"; }

# phase N PERIOD_MS: sleeps for a fraction of the period. TIMES values of N cover the period evenly.
phase() { sleep_ms $(((2 * (($1 - 1) % TIMES) + 1) * $2 / (2 * TIMES))); }
# beat DIRECTOR: waits for its next lease renewal (or VRRP advertisement), from which the phase is
# counted. Renewals go to every voter, and at least one real server is a voter.
BEAT=lease
beat() {
  local what
  what="udp port 7401 and src host $(address "$1") and (dst host $(address r1) or dst host $(address r2) or dst host $(address r3))"
  [ $BEAT = lease ] || what="ip proto 112 and src host $(address "$1")"
  timeout 10 tcpdump --immediate-mode -n -c 1 -i "$1-0" "$what" >"$SCRATCH/beat" 2>&1 || give_up "$1 sends no packet that matches '$what': $(cat "$SCRATCH/beat")"
}

# keep NAME VALUE: records a sample.
declare -A KEPT=()
keep() { KEPT[$1]+="$2 " && echo "$1: $2"; }
# in_order NAME: prints the samples in ascending order. median_of NAME: prints their median.
in_order() { tr ' ' '\n' <<<"${KEPT[$1]:-}" | grep . | sort -n; }
# A middle sample that is no number, such as a timeout, is printed as it is and fails any bound.
median_of() {
  in_order "$1" | awk '{ value[NR] = $1 } END {
    low = value[int((NR + 1) / 2)]; high = value[int(NR / 2) + 1]
    if (high !~ /^-?[0-9]+$/) print high; else if (low !~ /^-?[0-9]+$/) print low; else printf "%.0f\n", (low + high) / 2 }'
}

# median BOUND: prints BOUND in the long form only, because the median of three samples is too
# noisy.
median() { short_or_long - "$1"; }
# summary NAME MEDIAN MAX: reports NAME_min, NAME_median and NAME_max, and checks the last two
# against MEDIAN and MAX ("-": no bound).
# missed NAME MEDIAN MAX: the same for goals that are not met yet. They are printed but not checked.
summary() { summarise "$1" "$2" "$3" bounded; }
missed() { summarise "$1" "$2" "$3" ''; }
summarise() {
  local sorted count
  mapfile -t sorted < <(in_order "$1")
  count=${#sorted[@]}
  if [ "$count" = 0 ]; then verdict no "$1 was measured" && return; fi
  echo "$1: $count times, sorted: ${sorted[*]}"
  figure "$1_min" "${sorted[0]}"
  of_bound "$1_median" "$(median_of "$1")" "$2" "$4"
  of_bound "$1_max" "${sorted[count - 1]}" "$3" "$4"
}
of_bound() { # NAME VALUE BOUND bounded|''
  if [ "$3" = - ]; then figure "$1" "$2" && return; fi
  figure "$1" "$2 (goal $3)"
  [ -z "$4" ] || if [ "$2" -le "$3" ] 2>/dev/null; then verdict yes "$1 is $2, at most $3"; else verdict no "$1 is '$2', not at most $3"; fi
}

# The client's probe command. A scenario may override it.
PROBE=(on c probe http "http://$VIP/")
# A measured outage is a multiple of this interval, and on average longer than the real one by as much.
EVERY_MS=5

# outage_of NAME N PERIOD_MS SECONDS CMD…: sends a request every $EVERY_MS for SECONDS, and runs CMD
# after a second, at phase N of the holder's renewals. Records the outage as NAME, and leaves the
# probe's output in $LINE.
outage_of() {
  start probe "${PROBE[@]}" --every "$EVERY_MS" --for "$4"
  sleep 1
  beat "$(holder)"
  phase "$2" "$3"
  "${@:5}" || give_up "${*:5}"
  collect probe
  keep "$1" "$(value outage_ms "$LINE")"
}

# sees_all HOST: true if HOST reaches all five nodes, and sees all voters and a quorum.
sees_all() { [ "$(status "$1" '[([.nodes[] | select(.reachable)] | length), (.cluster.voters | length), .cluster.quorum] | @csv')" = "5,$VOTER_COUNT,true" ]; }
whole() { serves && both sees_all; }
wait_healthy() { POLL=0.25 wait_until 30 whole || give_up "the cluster is not in order after 30 s"; }
# restart HOST: restarts its agent and waits for that host itself, since the others may not notice
# the restart.
restart() {
  if ! stop-agent "$1" || ! start-agent "$1"; then give_up "the agent of $1 does not restart"; fi
  wait_until 30 sees_all "$1" || give_up "$1 is not back 30 s after its agent was restarted"
  wait_healthy
}
# The lease renewal interval of each timing profile.
renewal_ms() { case $1 in fast) echo 25 ;; lan) echo 75 ;; wan) echo 500 ;; esac; }

# form_with PROFILE: replaces the cluster by a new one with this timing profile. Needs --cluster
# none.
form_with() {
  forget_all
  on d1 sed -i '/^timing = /d' /etc/lvs-agent/agent.toml
  setting d1 "timing = \"$1\""
  form-cluster "$(dirname "${BASH_SOURCE[0]}")/../cluster.toml" || give_up "no cluster with timing $1"
  wait_healthy
}

# off_and_on NAME N PERIOD_MS [SECONDS]: powers the holder off, measures the outage, and powers it on.
off_and_on() {
  local director
  director=$(holder)
  outage_of "$1" "$2" "$3" "${4:-3}" power-off "$director"
  holds "$(other "$director")" || give_up "the VIP is not on $(other "$director")"
  power-on "$director"
  wait_healthy
}
