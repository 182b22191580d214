#!/bin/bash
# A track that fails on both nodes moves no VIP, with a lease or VRRP, with or without a weight.
# On the holder alone it does, and `health` reports that if it happens again, as it does for pauses.
# lab: --cluster none --real-servers 1
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/pair.sh"

BOARD=/run/shared-tracks
mkdir -p $BOARD && chmod 755 $BOARD
# track HOST NAME INTERVAL LINE…: fails while the file NAME/HOST exists.
track() {
  setting "$1" '[[track]]' "name = \"$2\"" 'type = "file"' "path = \"$BOARD/$2/$1\"" \
    'expects = "absent"' "interval = \"$3\"" "${@:4}"
}
# Each node is the first to notice one of the faults and its end.
track d1 weighted 300ms 'weight = -50' && track d2 weighted 1s 'weight = -50'
track d1 plain 1s 'fall = 1' && track d2 plain 300ms 'fall = 1'
LEASED=10.0.0.101
form_pair < <(
  printf '[[vip]]\nname = "%s"\naddresses = ["%s"]\ninterface = "eth0"\n' leased $LEASED web "$VIP"
  printf '%s\n' '[vip.vrrp]' 'vrid = 51' 'interval = "100ms"' 'priorities = { d1 = 100, d2 = 100 }'
)
# fail_on TRACK HOST…: the fault begins on all of them at the same moment.
fail_on() { mkdir $BOARD/new && (cd $BOARD/new && touch "${@:2}") && mv $BOARD/new "$BOARD/$1"; }
repair() { mv "$BOARD/$1" $BOARD/old && rm -r $BOARD/old; }
has_both() { holds "$1" && [ "$(holder $LEASED)" = "$1" ]; }
give_both() {
  pair_is_whole
  holds "$1" || on "$1" lvs-agent switchover web --to "$1"
  [ "$(holder $LEASED)" = "$1" ] || on "$1" lvs-agent switchover leased --to "$1"
  wait_until 5 has_both "$1" || give_up "$1 does not take the VIPs"
  # A VRRP router does not preempt right after a switchover.
  sleep 4
}

for active in d1 d2; do
  give_both $active
  for name in weighted plain; do
    mark
    fail_on $name d1 d2 && sleep 3
    [ $name = weighted ] || expect_eq "holders while both are in FAULT" "$(holder)" ""
    repair $name && sleep 8
    expect "$name: $active has the VIPs" has_both $active
    expect "$name: the standby never had one" not logged 'VIP acquired' "$(other $active)"
  done
done

for _ in 1 2; do
  give_both d1
  expect "planned moves and one failover raise no warning" both is_ok
  fail_on weighted d1
  expect "a fault of the holder alone moves the VIPs" wait_until 5 has_both d2
  figure failover_ms "$WAITED"
  repair weighted
done
expect "the second failover is reported" wait_until 5 problem d2 'keeps moving.*d1 lost it 2 times'

# A BACKUP takes over only while it hears some host.
on c curl -s -m 1 "http://$(address d2)/"
for _ in 1 2; do
  give_both d1
  mapfile -t pids < <(ip netns pids d1)
  mark
  kill -STOP "${pids[@]}"
  expect "a pause moves the VIP" wait_until 10 logged 'VIP acquired as VRRP master' d2
  kill -CONT "${pids[@]}" && sleep 2
done
expect "so are missed advertisements" wait_until 10 problem d2 'web keeps moving.*d1 lost it 4 times'
expect "health is not OK" not show_output ask d2 health
