#!/bin/bash
# Links between five voters are cut in many topologies. There are never two holders, the VIP is held
# whenever a director reaches a majority, and `apply` works again.
# lab: --figures --cluster none --real-servers 5 --timeout 600 -- a dozen partitions, each observed for five seconds
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/phases.sh"

VOTERS=(d1 d2 r1 r2 r3)
# Two agentless servers carry the traffic, so a partition affects the client only through the VIP.
for server in r4 r5; do
  on $server sysctl -qw net.ipv4.conf.{all,lo}.arp_ignore=1 net.ipv4.conf.{all,lo}.arp_announce=2
  on $server ip addr add "$VIP/32" dev lo
done
# rules WEIGHT: prints the cluster file with this weight.
rules() {
  # This tests the lease alone. In fallback mode a director would hold the VIP in its own partition.
  sed '/^\[\[service.server\]\]/,$d; s/^interface = .*/&\non_quorum_loss = "release"/' "$LVS_LAB_CLUSTER_FILE"
  for server in r4 r5; do printf '[[service.server]]\nname = "%s"\naddress = "%s"\nweight = %d\nagentless = true\n' $server "$(address $server)" "$1"; done
}
LVS_LAB_CLUSTER_FILE=$(dirname "$0")/../../cluster.toml
rules 1 >"$SCRATCH/rules.toml"
form-cluster --hosts d1,d2,r1,r2,r3 "$SCRATCH/rules.toml" || give_up "no cluster"
five_voters
sends_to_both() { sends_to "$1" r4 && sends_to "$1" r5; }
whole() { held && both sends_to_both && [ "$(status d1 '[([.nodes[] | select(.reachable)] | length), (.cluster.voters | length), .cluster.quorum] | @csv')" = '5,5,true' ]; }

# linked A B: true if frames pass between A and B in both directions.
declare -A CUT=()
linked() { [ "$1" = "$2" ] || { [ -z "${CUT[$1,$2]:-}" ] && [ -z "${CUT[$2,$1]:-}" ]; }; }
# majority NODE: true if NODE reaches three of the five voters, including itself.
majority() {
  local other count=0
  for other in "${VOTERS[@]}"; do if linked "$1" "$other"; then count=$((count + 1)); fi; done
  [ $count -ge 3 ]
}
# The VIP can be held if a director reaches a majority.
can_hold() { majority d1 || majority d2; }
# A director forwards a change only to the leader, so every possible leader must be reachable from a
# director.
can_write() {
  local leader some=''
  for leader in "${VOTERS[@]}"; do
    majority "$leader" || continue
    some=yes
    linked d1 "$leader" || linked d2 "$leader" || return 1
  done
  [ -n "$some" ]
}

# longest HOLDERS LOG END_MS: the longest period with these holders, from log lines "MS HOLDERS".
# longest_dark LOG END_MS: the longest period without a holder.
longest() {
  awk -v these="$1" -v end="$3" 'function over(at) { if (since != "" && at - since > most) most = at - since; since = "" }
    $2 == these { since = $1; next } { over($1) } END { over(end); printf "%d\n", most }' "$2"
}
longest_dark() { longest - "$@"; }
# writes: both directors start applying changes, immediately and at several delays. Sets $WROTE to
# the time (ms) at which an immediate change succeeded, and $RESUMED to the time at which any did.
# 9999 means not within the observation period.
WEIGHT=1
mkfifo "$SCRATCH/wrote"
exec {WRITTEN}<>"$SCRATCH/wrote"
writer() { # DIRECTOR BEGUN_MS
  local tries
  [ "$2" = 0 ] || sleep_ms "$2"
  for ((tries = 0; tries < 200; tries++)); do
    if on "$1" lvs-agent apply "$SCRATCH/next.$1.$2.toml" >"$SCRATCH/applied.$1.$2" 2>&1; then echo "$1 $2" >"$SCRATCH/wrote" && return; fi
    sleep 0.05
  done
}
writes() {
  local director after begun now at writers=() writer
  now_ms begun
  for after in 0 150 300 450 600 750 900 1050 1200 1500 1800 2400 3000; do
    for director in d1 d2; do
      WEIGHT=$((WEIGHT % 1000 + 1))
      rules $WEIGHT >"$SCRATCH/next.$director.$after.toml"
      writer $director $after & writers+=($!)
    done
  done
  WROTE=9999 RESUMED=9999
  while read -r -t $((SPAN - 1)) -u "$WRITTEN" director after; do
    now_ms now
    at=$((now - begun))
    [ $RESUMED != 9999 ] || { RESUMED=$at && echo "$director wrote after $at ms what it began after $after"; }
    if [ "$after" = 0 ]; then WROTE=$at && break; fi
  done
  for writer in "${writers[@]}"; do kill "$writer" $(pgrep -P "$writer") 2>/dev/null; done
  wait "${writers[@]}" 2>/dev/null
  while read -r -t 0.001 -u "$WRITTEN" director; do :; done
}

# Observation period of a partition, in seconds.
SPAN=$(short_or_long 5 9)
COUNT=0 HOLDERS=1
# shape CLASS CUT…: "a-b" cuts both directions, "a>b" only from a to b. CLASS prefixes the figures.
shape() {
  local class=$1 cut one other
  shift
  heal
  CUT=()
  wait_healthy
  COUNT=$((COUNT + 1))
  echo "$class: cut $*; $(holder) holds, $(status d1 .cluster.leader) leads"
  start watch watch-holders --every 5 --arp-every 100 --for "$SPAN" --log "$SCRATCH/watch.log"
  start probe on c probe http "http://$VIP/" --every 5 --for "$SPAN"
  sleep 0.5
  phase $COUNT 75
  for cut in "$@"; do
    case $cut in
    *-*) one=${cut%-*} other=${cut#*-} && cut "$one" "$other" && CUT["$one,$other"]=1 CUT["$other,$one"]=1 ;;
    *\>*) one=${cut%>*} other=${cut#*>} && cut --one-way "$one" "$other" && CUT["$one,$other"]=1 ;;
    esac || give_up "cannot cut $cut"
  done
  writes
  seen "$class"
}
# seen CLASS: waits for the probe and the watcher, and records their results.
seen() {
  local dark
  collect probe
  dark=$(value outage_ms "$LINE")
  if can_hold; then keep "$1.outage" "$dark"; else echo "no director reaches a majority: outage $dark"; fi
  collect watch
  if [ "$(value holders_max "$LINE")" -gt $HOLDERS ]; then HOLDERS=$(value holders_max "$LINE"); fi
  dark=$(longest_dark "$SCRATCH/watch.log" $((SPAN * 1000)))
  if can_hold; then keep "$1.dark" "$dark"; else echo "no director reaches a majority: dark $dark"; fi
  if can_write; then
    keep "$1.write" "$WROTE"
    keep "$1.resume" "$RESUMED"
  else
    echo "somebody may lead whom no director reaches, or nobody: write $WROTE"
  fi
}
# kept LINK…: prints the cuts that leave only these links.
kept() {
  local one other links=" $* "
  for one in "${VOTERS[@]}"; do
    for other in "${VOTERS[@]}"; do
      [[ $one < $other ]] || continue
      case $links in *" $one-$other "* | *" $other-$one "*) ;; *) echo "$one-$other" ;; esac
    done
  done
}

# One-way cuts from the holder to all other voters, and the reverse.
from_holder() { local other && for other in "${VOTERS[@]}"; do holds "$other" || echo "$(holder)>$other"; done; }
to_holder() { local other && for other in "${VOTERS[@]}"; do holds "$other" || echo "$other>$(holder)"; done; }

# Fixed topologies: two pairs with a shared neighbour, two leaf nodes, a chain, a star, and one-way
# links.
# shellcheck disable=SC2046
named() {
  shape bridge $(kept d1-r1 d1-r3 r1-r3 d2-r2 d2-r3 r2-r3)
  shape bridge $(kept d1-d2 d1-r1 d2-r1 d1-r2 d1-r3 r2-r3)
  shape leaves $(kept d1-r2 r1-r2 d2-r2 d2-r3 r2-r3)
  shape leaves $(kept d2-r2 r1-r2 d1-r2 d1-r3 r2-r3)
  shape chain $(kept d1-r1 r1-d2 d2-r2 r2-r3)
  shape chain $(kept r1-d1 d1-r2 r2-d2 d2-r3)
  shape star $(kept d1-d2 d1-r1 d1-r2 d1-r3)
  shape one_way $(from_holder)
  shape one_way $(to_holder)
  shape one_way "d1>d2" "d2>r1" "r1>r2" "r2>r3" "r3>d1"
}
# A random topology: each link is cut with probability 1/2. The seed is fixed.
any() {
  local one other cuts=()
  for one in "${VOTERS[@]}"; do
    for other in "${VOTERS[@]}"; do if [[ $one < $other ]] && ((RANDOM % 2)); then cuts+=("$one-$other"); fi; done
  done
  shape any "${cuts[@]}"
}

# spoiled NAME SECONDS CMD…: runs CMD for each voter's link, and applies a change about once a
# second.
spoiled() {
  local name=$1 seconds=$2 host begun now
  heal
  CUT=()
  wait_healthy
  start watch watch-holders --every 5 --arp-every 100 --for "$seconds" --log "$SCRATCH/watch.log"
  sleep 0.5
  for host in "${VOTERS[@]}"; do "$3" "$host" "${@:4}"; done
  now_ms begun
  now=$begun
  while [ $((now - begun)) -lt $(((seconds - 10) * 1000)) ]; do
    writes
    keep "$name.write" "$WROTE"
    keep "$name.resume" "$RESUMED"
    sleep 1
    now_ms now
  done
  collect watch
  heal
  # A director that reaches fewer servers than the other hands over the VIP. The address stays in
  # its kernel for another 100 ms, without ARP replies.
  expect_le "$name.both_ms" "$(longest d1+d2 "$SCRATCH/watch.log" $((seconds * 1000)))" 130
  keep "$name.moves" "$(value changes "$LINE")"
  keep "$name.unheld_ms" "$(value unheld_ms "$LINE")"
  # Record each period without a holder.
  local dark
  for dark in $(awk -v end=$((seconds * 1000)) '$2 == "-" { since = $1; next } since != "" { printf "%d\n", $1 - since; since = "" }
    END { if (since != "") printf "%d\n", end - since }' "$SCRATCH/watch.log"); do keep "$name.dark" "$dark"; done
}

RANDOM=54
for ((n = 0; n < $(short_or_long 1 2); n++)); do named; done
for ((n = 0; n < $(short_or_long 2 40); n++)); do any; done
# A frame crosses two links, which gives 30% loss or 0 to 200 ms of delay in total.
spoiled loss30 "$(short_or_long 15 70)" loss 16.33
spoiled jitter200 "$(short_or_long 15 70)" delay 50 50

expect_eq "most holders at a time" "$HOLDERS" 1
for class in bridge leaves chain star one_way any; do
  case $class in
  any) missed $class.dark - 330 && missed $class.outage - 340 ;;
  *) summary $class.dark - 330 && summary $class.outage - 340 ;;
  esac
  missed $class.resume - 1000
  missed $class.write - 1000
done
for class in loss30 jitter200; do
  [ -z "${KEPT[$class.dark]:-}" ] || missed $class.dark - 330
  missed $class.resume - 1000
  missed $class.write - 1000
done
