#!/bin/bash
# A random keepalived pair goes through the same random events twice: as it is, and after
# `takeover`. After each event both runs have the same addresses, routes, rules and script calls.
# $SEEDS selects the pairs, as in "7 20-30". Without it, two run, and a planted fault is found.
# lab: --cluster none --real-servers 1
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/random-pair.sh"

mkdir -m 755 $PAIR
printf '#!/bin/sh\necho "$*" >>%s/calls\n' $PAIR >$PAIR/notify && chmod 755 $PAIR/notify
printf '%s\n' 'address show' 'route show table all' 'rule show' >$PAIR/show
# The program of each director, and the directors that have no power.
declare -A PROGRAM=() OFF=()

# ARP retries faster than usual, or it would race with the short advertisement interval.
boot() { # HOST
  power-on "$1" && unset "OFF[$1]"
  on "$1" sh -ec "sysctl -qw net.ipv6.conf.eth0.accept_dad=0 net.ipv6.conf.eth0.keep_addr_on_down=1 \
    net.ipv6.conf.default.accept_dad=0 net.ipv6.conf.all.disable_ipv6=0 \
    net.ipv4.neigh.eth0.retrans_time_ms=50 net.ipv6.neigh.eth0.retrans_time_ms=50; ip -batch -" <<IP
address add 2001:db8::1${1#d}/64 dev eth0 nodad
link add uplink up type dummy
link add eth1 up type dummy
address add 10.1.0.1${1#d}/24 dev eth1
IP
}
launch() { # HOST
  if [ "${PROGRAM[$1]}" = agent ]; then
    on "$1" setsid -f lvs-agent run >>"$OUT/$1.agent.log" 2>&1
  else
    rm -f "$PAIR/$1".*pid
    on "$1" setsid -f keepalived -n -P -l -D -f "$PAIR/$1.conf" -p "$PAIR/$1.pid" -r "$PAIR/$1.vrrp-pid" >>"$OUT/$1.$RUN.log" 2>&1
  fi
}
terminate() { if [ "${PROGRAM[$1]}" = agent ]; then stop-agent "$1"; else kill "$(<"$PAIR/$1.pid")"; fi; }

# take_over HOST…: fails with 1 if the first takeover does, and with 2 if the second does. A second
# director in FAULT must wait for its repair, so it keeps keepalived. $PLANT is a sed script that
# then changes the cluster's file.
take_over() {
  local host command=(lvs-agent takeover) status=1
  for host in "$@"; do
    if ! on "$host" "${command[@]}" >"$OUT/takeover" 2>&1; then
      [ $status = 2 ] && grep -q 'keepalived is in FAULT' "$OUT/takeover" && return
      return $status
    fi
    PROGRAM[$host]=agent status=2
    read -ra command < <(printed_takeover "$OUT/takeover")
  done
  [ -z "${PLANT:-}" ] || on "$1" sh -c "lvs-agent export | sed '$PLANT' >$PAIR/planted.toml && lvs-agent apply $PAIR/planted.toml" >/dev/null
}

step() {
  case $* in
  start*) launch "$2" ;;
  takeover*) [ "$RUN" = keepalived ] || take_over "${@:2}" ;;
  'fail script'*) : >"$PAIR/$3.script" ;;
  'repair script'*) rm "$PAIR/$3.script" ;;
  'fail file'*) echo 1 >"$PAIR/$3.file" ;;
  'repair file'*) echo 0 >"$PAIR/$3.file" ;;
  'fail interface'*) on "$3" ip link set uplink down ;;
  'repair interface'*) on "$3" ip link set uplink up ;;
  'fail link'*) on "$3" ip link set eth0 down ;;
  'repair link'*) on "$3" ip link set eth0 up ;;
  'fail carrier'*) ip link set "$3-0" down ;;
  'repair carrier'*) ip link set "$3-0" up ;;
  'fail network'*) cut d1 d2 ;;
  'repair network'*) heal ;;
  'fail daemon'*) terminate "$3" ;;
  'repair daemon'*) launch "$3" ;;
  # The link goes first, and a script may still report that.
  'fail power'*) power-off "$3" && OFF[$3]=yes && sed -i "/^$3 /d" $PAIR/calls ;;
  'repair power'*) boot "$3" && launch "$3" ;;
  esac
}

# Prints the virtual addresses, routes and rules of both directors, and each script's new calls in
# their order. Omits what does not affect forwarding: lifetimes, flags, scopes, protocol numbers, and
# the route to a VIP's own network, which the kernel adds for keepalived and the agent adds itself.
observe() {
  local host
  for host in d1 d2; do
    echo "host $host"
    [ -n "${OFF[$host]:-}" ] || on $host ip -o -batch $PAIR/show
  done | awk -v calls=$PAIR/calls '
    $1 == "host" { host = $2; next }
    $3 ~ /^inet/ { sub(/\\.*/, ""); if ($4 ~ /[.:]1[01][1-3]\//) print host, "address", $4, $2, ($3 == "inet" ? $NF : ""); next }
    /proto kernel|^(2001:db8|fe80)::\/64 |^[0-9]+: [a-z0-9@]+: |from all lookup/ { next }
    { gsub(/ (proto|scope|expires) [^ ]+| onlink/, ""); $1 = $1; print host, ($1 ~ /^[0-9]+:$/ ? "rule" : "route"), $0 }
    END { while ((getline <calls) > 0) { script = $1 " call " $2 " " $3; $1 = $2 = $3 = ""; $0 = $0; $1 = $1; print script, "#" ++count[script], $0 } }' | sort
  : >$PAIR/calls
}

# play keepalived|agent: runs the steps on fresh directors, and writes what it observes to $OUT.
# Sets $OUTCOME by the first difference.
play() {
  local host number=0 next status
  RUN=$1 OUTCOME=same
  heal
  for host in d1 d2; do
    [ -n "${OFF[$host]:-}" ] || power-off $host
    boot $host && on $host sh -c 'find /etc/lvs-agent /var/lib/lvs-agent -mindepth 1 -delete; chmod 755 /etc/lvs-agent'
    PROGRAM[$host]=keepalived
    rm -f $PAIR/$host.script && echo 0 >$PAIR/$host.file
  done
  : >$PAIR/calls
  for next in "${STEPS[@]}"; do
    number=$((number + 1)) status=0
    echo "$(date +%T.%3N) $RUN $number: $next" >>"$OUT/steps"
    # shellcheck disable=SC2086 # a step is a list of words
    step $next || status=$?
    if [[ $next == takeover* ]]; then sleep 0.5; else sleep "$SETTLE"; fi
    observe >"$OUT/$number.$RUN"
    [[ $RUN = agent && $OUTCOME = same ]] && judge $number "$next" $status
    [ $status = 0 ] || break
  done
  [ "$RUN" = keepalived ] || for host in d1 d2; do
    [ -n "${OFF[$host]:-}" ] || on $host cat /var/lib/lvs-agent/agent.log >"$OUT/$host.first-agent.log" 2>/dev/null
  done
}

# judge NUMBER STEP STATUS: compares the runs after one step, and sets $OUTCOME.
judge() {
  local expected=$OUT/$1.keepalived found=$OUT/$1.agent
  if [[ $2 == takeover* && $3 != 1 ]]; then
    # A takeover may repeat each script's last call, with the present priority.
    awk -v found="$found" '{ script = $1 $3 $4; state = $6 $8 }
      FILENAME != found { if ($2 == "call") last[script] = state; next }
      $5 != "#1" || last[script] != state' "$OUT"/?.agent >"$OUT/filtered" && mv "$OUT/filtered" "$found"
  fi
  if [[ $2 =~ repair.(daemon|power) && ${FAULTS[*]} == *script* ]]; then
    # keepalived makes its first call before a weighted script has a result.
    sed -Ei "/^${2##* } call .* #1 /s/ [0-9]+$//" "$expected" "$found"
  fi
  if ! diff "$expected" "$found" >"$OUT/difference"; then
    OUTCOME="differs after step $1, $2"
  elif [[ $2 == takeover* && $3 = 1 ]] && grep -q 'nothing was changed' "$OUT/takeover"; then
    OUTCOME=refused
  elif [ "$3" != 0 ]; then
    OUTCOME="differs in step $1, $2, which failed"
  fi
  [ "$3" = 0 ] || sed -n '/^lvs-agent:/,$p' "$OUT/takeover" >>"$OUT/difference"
}

compare() { # SEED
  OUT=$LVS_LAB_LOG/seed-$1${PLANT:+-planted}
  rm -rf "$OUT" && mkdir -p "$OUT"
  generate "$1"
  cp $PAIR/d?.conf "$OUT"
  play keepalived
  play agent
  # `finish` searches it for panics.
  cat "$OUT"/*agent.log >>"$SCRATCH/agents.log"
  echo "seed $1: $OUTCOME"
  sed -n 's/^[^0-9]/    &/p' "$OUT/difference"
}

declare -A COUNT=([same]=0 [refused]=0 [differs]=0)
for range in ${SEEDS:-1 7}; do
  for seed in $(seq "${range%-*}" "${range#*-}"); do
    compare "$seed"
    COUNT[${OUTCOME%% *}]=$((COUNT[${OUTCOME%% *}] + 1))
  done
done
figure refused "${COUNT[refused]}"
expect_ge same "${COUNT[same]}" 1
expect_le differs "${COUNT[differs]}" 0

if [ -z "${SEEDS:-}" ]; then
  PLANT='s/"d1" = [0-9]*/"d1" = 1/' compare 7
  expect "a priority that changes after the takeover is found" grep -q '^[<>] d1 address' "$OUT/difference"
fi
