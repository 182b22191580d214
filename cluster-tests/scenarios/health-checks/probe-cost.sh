#!/bin/bash
# A director's CPU time and memory for checking 200 agentless servers (5,000 with --long), with and
# without the path probe. keepalived checks the same servers at the same time.
# lab: --rarely --as-packaged --time real --cluster none --real-servers 4 --timeout 900 -- it measures CPU time three times
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/many-servers.sh"

# The long form uses a longer interval, because the guest's one CPU opens only about 1,500
# connections a second.
INTERVAL=$(short_or_long 1 30) SPAN=$(short_or_long 30 60)
many_servers "$(short_or_long 200 5000)" d1 d2

# The agent runs on d1 and keepalived on d2. They are measured at the same time, because the
# machine's speed varies from minute to minute.
{
  printf '%s\n' 'vrrp_instance web {' '  interface eth0' '  virtual_router_id 51' '  priority 100' '  state MASTER' '  virtual_ipaddress { 10.0.0.101/32 }' '}' \
    'virtual_server 10.0.0.101 80 {' "  delay_loop $INTERVAL" '  lb_algo wlc' '  lb_kind DR' '  protocol TCP'
  sed 's/.*/  real_server & 80 { TCP_CHECK { connect_timeout 1 } }/' "$SCRATCH/addresses"
  echo '}'
} >"$SCRATCH/keepalived.conf"
on d2 keepalived -n -l -f "$SCRATCH/keepalived.conf" -p "$SCRATCH/keepalived.pid" -r "$SCRATCH/keepalived.vrrp" -c "$SCRATCH/keepalived.check" \
  >"$LVS_LAB_LOG/keepalived.log" 2>&1 &
POLL=1 expect "keepalived has all servers" wait_until 60 all_in d2
parent=$(cat "$SCRATCH/keepalived.pid")
mapfile -t keepalived < <(echo "$parent" && pgrep -P "$parent")
form-cluster --hosts d1 "$SCRATCH/none.toml" || give_up "no cluster of one director"
mapfile -t agent < <(agent-pids d1 | cut -d ' ' -f 2)

# cpu_us PID…: CPU time of all their threads, including finished ones. Under User-Mode Linux, unlike
# elsewhere, each clock read is a system call.
cpu_us() { local pid && for pid in "$@"; do cat "/proc/$pid/stat"; done | awk '{ ticks += $14 + $15 } END { print ticks * 10000 }'; }
memory_kb() { local field=$1 pid && shift && for pid in "$@"; do cat "/proc/$pid/status"; done | awk -v field="$field:" '$1 == field { kb += $2 } END { print kb }'; }
count() { # SIGN
  OUR_US=$((OUR_US + $1 * $(cpu_us "${agent[@]}"))) OUR_PROBES=$((OUR_PROBES + $1 * $(counted d1 ActiveOpens)))
  THEIR_US=$((THEIR_US + $1 * $(cpu_us "${keepalived[@]}"))) THEIR_PROBES=$((THEIR_PROBES + $1 * $(counted d2 ActiveOpens)))
  PATH_PROBES=$((PATH_PROBES + $1 * $(asked | cut -d ' ' -f 2)))
}
# measure NAME SECONDS LINE…: applies a service with these lines, waits SECONDS, then measures CPU
# time and probes of both programs.
measure() {
  apply_services 1 "${@:3}"
  sleep "$2"
  POLL=1 expect "$1: d1 has all servers" wait_until 60 all_in d1
  OUR_US=0 OUR_PROBES=0 THEIR_US=0 THEIR_PROBES=0 PATH_PROBES=0
  count -1
  sleep "$SPAN"
  count 1
  figure "$1.cpu_ms_per_s" $((OUR_US / 1000 / SPAN))
  figure "$1.keepalived.cpu_ms_per_s" $((THEIR_US / 1000 / SPAN))
}
# beside_keepalived NAME LINE…: with these check lines, the agent uses no more CPU time per probe
# than keepalived, and at most 35 MB of memory. Pages of the program file do not count, because the
# kernel reclaims them, and their number depends on its read-ahead.
beside_keepalived() {
  local least=$((SERVERS * SPAN / INTERVAL * 9 / 10)) ours theirs
  # The agent first probes all servers at once. Probes that this delays are caught up in the second
  # interval, so measure from the third.
  measure "$1" $((2 * INTERVAL + 5)) '[service.check]' 'type = "tcp"' "interval = \"${INTERVAL}s\"" "${@:2}"
  expect_ge "$1.probes" "$OUR_PROBES" $least
  expect_ge "$1.keepalived.probes" "$THEIR_PROBES" $least
  ((OUR_PROBES > 0 && THEIR_PROBES > 0)) || give_up "there is nothing to compare"
  ours=$(((OUR_US - AT_REST_US) / OUR_PROBES)) theirs=$((THEIR_US / THEIR_PROBES))
  figure "$1.cpu_us_per_probe" $ours
  figure "$1.keepalived.cpu_us_per_probe" $theirs
  expect_le "$1.percent_of_keepalived.cpu_per_probe" $((ours * 100 / theirs)) 100
  ours=$(memory_kb VmRSS "${agent[@]}") theirs=$(memory_kb VmRSS "${keepalived[@]}")
  expect_le "$1.rss_without_files_kb" "$(memory_kb RssAnon "${agent[@]}")" 35000
  figure "$1.keepalived.rss_without_files_kb" "$(memory_kb RssAnon "${keepalived[@]}")"
  figure "$1.keepalived.rss_kb" "$theirs"
  figure "$1.rss_kb" "$ours"
}

# Baseline: holding the VIP and polling the kernel are not part of a probe's cost.
measure unchecked 10
AT_REST_US=$OUR_US
# By default the agent also sends a path probe, which keepalived does not.
beside_keepalived default
expect_ge default.path_probes "$PATH_PROBES" $((OUR_PROBES * 9 / 10))
# Change all checks, in keepalived too. Neither program returns all the memory that a reload uses.
sed -i 's/connect_timeout 1/connect_timeout 2/' "$SCRATCH/keepalived.conf"
kill -HUP "$parent"
beside_keepalived changed_to_no_in_path 'in_path = false'
