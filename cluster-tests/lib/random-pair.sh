# Library that derives a pair of keepalived.conf and a list of events from a seed.
# shellcheck shell=bash

# Holds the configurations, the notify script and the tracked files.
PAIR=/run/pair
EVENT_COUNT=6

# pick VAR CHOICE…: stores one choice. $RANDOM is avoided, as it differs between versions of bash.
pick() {
  DICE=$(((DICE * 1103515245 + 12345) % 2147483648))
  printf -v "$1" %s "${@:2+(DICE>>12)%($#-1):1}"
}
# one_in N: succeeds with a probability of 1/N.
one_in() { pick _ - && (((DICE >> 12) % $1 == 0)); }

# conf LINE…: appends to both files. A line that starts with "d1:" or "d2:" is only for that
# director, @self is its name, and @me and @peer are the last parts of the addresses.
conf() { printf '%s\n' "$@" >>"$PAIR/template"; }
block() { [ $# = 1 ] || conf "$1 {" "${@:2}" '}'; }

# notify_scripts NAME: each call logs the director, NAME, the kind of script and its arguments.
notify_scripts() {
  local state
  one_in 3 || conf "notify \"$PAIR/notify @self $1 notify\""
  one_in 2 || for state in master backup fault stop; do
    one_in 5 || conf "notify_$state \"$PAIR/notify @self $1 notify_state $state\""
  done
}

# tracks ONE_IN: tracks each kind with that probability, and adds it to $FAULTS.
tracks() {
  local weight
  if one_in "$1"; then
    pick weight '' '' ' weight 0' ' weight -10' ' weight -60' ' weight 20' ' weight 20 reverse'
    block track_script "check$weight" && FAULTS+=(script)
  fi
  if one_in "$1"; then
    pick weight ' weight 0' ' weight 0' ' weight -5' ' weight -10' ' weight -60' ' weight 20'
    block track_file "flag$weight" && FAULTS+=(file)
  fi
  if one_in "$1"; then
    pick weight '' '' ' weight -10' ' weight -60' ' weight 20'
    block track_interface "uplink$weight" && FAULTS+=(interface)
  fi
}

# election: picks the priorities, initial states and preemption, as lines in $ELECTION.
election() {
  local first second style
  pick first 100 100 101 110 110 150
  pick second 100 100 100 90 120
  pick style backup backup master master both-master nopreempt nopreempt d1-nopreempt d2-nopreempt delay
  ELECTION=("d1:priority $first" "d2:priority $second")
  case $style in
  backup) ELECTION+=('state BACKUP') ;;
  master) ELECTION+=('d1:state MASTER' 'd2:state BACKUP') ;;
  both-master) ELECTION+=('state MASTER') ;;
  nopreempt) ELECTION+=('state BACKUP' nopreempt) ;;
  d?-nopreempt) ELECTION+=('state BACKUP' "${style/-/:}") ;;
  delay) ELECTION+=('state BACKUP' 'preempt_delay 1') && DELAY_MS=1000 ;;
  esac
}

ipv4_addresses() { # N
  local address route routes=()
  pick address '' /24 /24 '/32 dev eth0' "/24 dev eth0 label eth0:$1"
  if one_in 4; then
    block virtual_ipaddress "10.0.0.10$1$address" "10.1.0.10$1/24 dev eth1"
  else
    block virtual_ipaddress "10.0.0.10$1$address"
  fi
  one_in 5 && block virtual_ipaddress_excluded "10.0.0.11$1"
  for route in "10.2.$1.0/24 via 10.0.0.10" "10.3.$1.0/24 via 10.1.0.9 dev eth1" \
    "src 10.0.0.10$1 to 10.5.$1.0/24 via 10.0.0.10 dev eth0" "10.6.$1.0/24 dev eth1 metric 50"; do
    one_in 5 && routes+=("$route")
  done
  # The agent has no such route, so the takeover must refuse.
  one_in 60 && routes+=("blackhole 10.4.$1.0/24")
  block virtual_routes "${routes[@]}"
  one_in 6 && block virtual_rules "from 10.0.0.10$1 table 10$1 priority 10$1"
}

ipv6_addresses() { # N
  local address route
  pick address '' /64 /64 '/128 dev eth0'
  if one_in 3; then
    block virtual_ipaddress "fe80::10$1/64" "2001:db8::10$1$address"
  else
    block virtual_ipaddress "2001:db8::10$1$address"
  fi
  pick route 'via 2001:db8::10' 'via 2001:db8::10 dev eth0' 'via fe80::10 dev eth0' 'dev eth1 metric 50'
  one_in 2 && block virtual_routes "2001:db8:$1::/64 $route"
}

instance() { # N
  local network=10.0.0.
  conf "vrrp_instance VI_$1 {" 'interface eth0' "virtual_router_id 5$1" "${ELECTION[@]}"
  if one_in 3; then
    network=2001:db8:: && conf 'version 3' && ipv6_addresses "$1"
  else
    conf "version $VERSION" && ipv4_addresses "$1"
    [ "$VERSION" = 2 ] && one_in 2 && block authentication 'auth_type PASS' 'auth_pass 1111'
  fi
  conf "advert_int $((ADVERT_MS / 1000)).$((ADVERT_MS % 1000 / 100))"
  one_in 3 && conf "unicast_src_ip $network@me" && block unicast_peer "$network@peer"
  tracks 3
  notify_scripts "VI_$1"
  conf '}'
}

# Fills $EVENTS with "fail FAULT HOST" and "repair FAULT HOST". At most two faults overlap, and
# a host has at most one of those that a reboot would end.
events() {
  local fault host key keys
  local -A open=()
  EVENTS=()
  while [ ${#EVENTS[@]} -lt $EVENT_COUNT ]; do
    pick fault "${FAULTS[@]}"
    pick host d1 d1 d2
    case $fault in
    script | file) key=$fault.$host ;;
    network) key=$fault ;;
    *) key=$host ;;
    esac
    if [ ${#open[@]} = 2 ] || { [ ${#open[@]} = 1 ] && one_in 2; }; then
      mapfile -t keys < <(printf '%s\n' "${!open[@]}" | sort)
      pick key "${keys[@]}"
    fi
    if [ -n "${open[$key]:-}" ]; then
      EVENTS+=("repair ${open[$key]}") && unset "open[$key]"
    else
      EVENTS+=("fail $fault $host") && open[$key]="$fault $host"
    fi
  done
}

# generate SEED: writes $PAIR/d1.conf and d2.conf, and sets
#   STEPS   the start of keepalived, the takeovers and the events
#   SETTLE  the seconds after which keepalived has finished reacting to a step
generate() {
  local hash count runs weight number first taken synced=0
  hash=$(md5sum <<<"$1")
  DICE=$((16#${hash:0:7})) DELAY_MS=0 FAULTS=(power daemon carrier link network)
  : >"$PAIR/template"
  # Version 2 has no interval below a second, so its seeds take longer.
  pick VERSION 2 3 3 3 3 3
  ADVERT_MS=$((VERSION == 2 ? 1000 : 200))
  pick runs 1 1 1 2
  pick weight 0 -20 2
  block global_defs 'router_id @self' 'script_user root' enable_script_security
  block 'vrrp_script check' "script \"/usr/bin/test ! -e $PAIR/@self.script\"" 'interval 1' "fall $runs" "rise $runs" "weight $weight"
  block 'track_file flag' "file $PAIR/@self.file"

  pick count 1 2 2 3
  if [ "$count" -gt 1 ] && one_in 2; then
    synced=2
    conf 'vrrp_sync_group VG_1 {' && block group VI_1 VI_2
    one_in 2 && conf sync_group_tracking_weight
    tracks 4
    notify_scripts VG_1
    conf '}'
  fi
  for ((number = 1; number <= count; number++)); do
    [ $number = $synced ] || election
    instance $number
  done
  sed '/^d2:/d; s/^d1://; s/@self/d1/; s/@me/11/; s/@peer/12/' "$PAIR/template" >"$PAIR/d1.conf"
  sed '/^d1:/d; s/^d2://; s/@self/d2/; s/@me/12/; s/@peer/11/' "$PAIR/template" >"$PAIR/d2.conf"

  [[ ${FAULTS[*]} == *script* ]] || runs=0
  local ms=$((runs * 1000 + DELAY_MS + 4 * ADVERT_MS + 1200))
  printf -v SETTLE %d.%03d $((ms / 1000)) $((ms % 1000))
  events
  pick first d1 d2
  STEPS=("start $first" "start $(other "$first")")
  # Some takeovers meet a failing track, and some leave one keepalived running.
  if [[ ${EVENTS[0]} =~ script|file|interface ]] && one_in 3; then STEPS+=("${EVENTS[0]}") && EVENTS=("${EVENTS[@]:1}"); fi
  pick taken 'd2 d1' 'd2 d1' 'd2 d1' 'd2 d1' 'd1 d2' 'd1 d2' d1 d2
  STEPS+=("takeover $taken" "${EVENTS[@]}")
}
