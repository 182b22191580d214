#!/bin/bash
# With eight busy-looping processes in real time, the VIP does not move for a minute (ten in the
# long form) with the fast and lan profiles. The check is skipped if the whole machine paused for
# longer than a holder tolerates.
# lab: --figures --kernel none --time real --cluster none --timeout 1800 -- it watches for failovers that must not happen
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/phases.sh"
. "$(dirname "$0")/../../lib/groups.sh"

SPINNERS=()
spin() { local n && for ((n = 0; n < 8; n++)); do sh -c 'while :; do :; done' & SPINNERS+=($!); done; }
rest() { [ ${#SPINNERS[@]} = 0 ] || kill "${SPINNERS[@]}"; SPINNERS=(); }
at_exit rest

# The longest pause that a holder tolerates: the lease, minus 2% for drift, the renewal interval,
# and the margin for removing the VIP.
may_stand_still() { case $1 in fast) echo 63 ;; lan) echo 204 ;; esac; }
# Steal time so far in milliseconds, summed over all CPUs.
stolen_ms() { awk '$1 == "cpu" { print $9 * 10 }' /proc/stat; }
# is_real_time HOST…: true if their guards use real-time scheduling, so that the busy loops cannot
# starve them.
is_real_time() { local host pid && for host in "$@"; do pid=$(agent-pids "$host" | sed -n 's/^guard //p') && [ "$(awk '{ print $41 }' "/proc/$pid/stat")" = 1 ] || return 1; done; }

seconds=$(short_or_long 60 600)
for profile in fast lan; do
  forget_all
  on d1 sed -i '/^timing = /d' /etc/lvs-agent/agent.toml
  setting d1 "timing = \"$profile\""
  directors_form
  expect "guards are real-time processes ($profile)" is_real_time "${DIRECTORS[@]}"
  sleep 5
  spin
  stolen=$(stolen_ms)
  start clock watch-clock --for "$seconds"
  start watch watch-holders 10.0.1.1 --hosts d1,d2,r1 --every 20 --arp-every 2 --for "$seconds"
  collect watch
  holders=$LINE
  collect clock
  stolen=$(($(stolen_ms) - stolen))
  figure "$profile.load_average" "$(cut -d' ' -f1 /proc/loadavg)"
  rest
  changes=$(value changes "$holders") unheld=$(value unheld_ms "$holders") still=$(value still_ms_max "$LINE")
  figure "$profile.moves" "$changes"
  figure "$profile.machine_still_ms_max" "$still"
  figure "$profile.machine_still_over_25_ms" "$(value still_over_25_ms "$LINE")"
  figure "$profile.machine_stolen_ms" "$stolen"
  expect_eq "$profile: clock is watched in real time" "$(value real_time "$LINE")" yes
  if [ "${still:-0}" -gt "$(may_stand_still $profile)" ]; then
    echo "machine stood still $still ms, longer than the $(may_stand_still $profile) ms that a holder of $profile may: $changes changes of holder and $unheld ms without one say nothing of the guards"
  else
    expect_eq "$profile.changes" "$changes" 0
    expect_eq "$profile: time without a holder (ms)" "$unheld" 0
    expect_eq "$profile: most holders at a time" "$(value holders_max "$holders")" 1
  fi
  # Even after a pause, two directors must never answer.
  expect_eq "$profile: duplicate ARP replies" "$(value arp_twice "$holders")" 0
done
