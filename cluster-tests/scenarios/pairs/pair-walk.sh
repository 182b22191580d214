#!/bin/bash
# A pair goes from one recipe of the manual to another and back by edits and reloads, in either order
# of the nodes, and no request fails. With --long, it tries every two recipes.
# lab: --cluster none --real-servers 1 --timeout 900 -- the long form makes over 130 changes
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/recipes.sh"

RECIPES=(floating ports active balanced unicast route own database)
# A connection ends if it is on d2 and the new recipe no longer sends it there.
is_spread() { [[ $1 =~ balanced|renamed ]]; }
# go RECIPE FIRST_HOST
go() {
  local name="$NOW to $1, $2 first" host before
  # A pool that selects a role refuses clients until it knows the primary, so it cannot replace
  # another pool on the same port without a gap. In the manual, it has a port of its own.
  if [[ $1 = database && $NOW =~ ports|balanced|own ]]; then
    go floating "$2"
    name="$NOW to $1, $2 first"
  fi
  before=$(holder)
  start open on c probe tcp "$VIP:7" --connections 2 --every 20 --for 60
  start probe on c probe http "http://$VIP/" --every 10 --for 60 --timeout 900 --log "$SCRATCH/requests"
  sleep 0.2
  for host in "$2" "$(other "$2")"; do
    reload_recipe "$host" "$1"
    # Together, the two pauses outlast an election.
    sleep 2.5
  done
  end probe && collect probe
  expect_eq "$name: failed requests" "$(value failed "$LINE")" 0
  grep -v ' ok' "$SCRATCH/requests" | head -n 3
  end open 2>/dev/null
  collect open
  if holds "$before" && { is_spread "$1" || ! is_spread "$NOW"; }; then
    expect_eq "$name: open connections" "$(value alive "$LINE")" 2
  fi
  NOW=$1
}
# visit FROM TO
visit() {
  local first
  [ "$NOW" = "$1" ] || go "$1" d1
  for first in d1 d2; do go "$2" $first && go "$1" $first; done
}

direct_routing "$VIP" r1
NOW=floating
start_recipe $NOW
if [ -n "${LVS_LONG:-}" ]; then
  for n in "${!RECIPES[@]}"; do
    for to in "${RECIPES[@]:n+1}"; do visit "${RECIPES[n]}" "$to"; done
  done
else
  visit floating ports
  visit floating active
  visit active balanced
  for to in own unicast database route; do go $to d2; done
fi
visit balanced renamed

echo "== The holder has the only working proxy, and reloads last"
go floating d1
pair_is_whole
holds d1 || give_up "d1 is not active"
on d2 nft 'table ip proxy { chain input { type filter hook input priority 0; tcp dport { 80, 8080 } drop; }; }'
go ports d2
go floating d1
on d2 nft delete table ip proxy

echo "== The new priorities move the VIP"
for to in ports active; do
  for first in d1 d2; do
    pair_is_whole
    show_output on d1 lvs-agent switchover web --to d2 --wait || give_up "no switchover"
    # A switchover suspends preemption.
    sleep 40
    go $to $first
    expect "d1 has the VIP" wait_until 10 holds d1
    go floating $first
  done
done
pair_is_whole
