# Library for VRRP between an agent on d1 and keepalived on d2. Source it after lib/keepalived.sh,
# and add lib/phases.sh for measurements.
# shellcheck shell=bash
BEAT=vrrp
V6=2001:db8::100

# rules LINE…: writes the lab's cluster file with these lines in [vip.vrrp]. Adds an IPv6 group with
# the same `sync` and the lines in $SIX.
SIX=()
rules() {
  printf '%s\n' '[vip.vrrp]' "$@" >"$SCRATCH/vrrp"
  {
    sed "/^interface = /r $SCRATCH/vrrp" "$(dirname "${BASH_SOURCE[0]}")/../cluster.toml"
    printf '%s\n' '' '[[vip]]' 'name = "six"' "addresses = [\"$V6${SIX_PREFIX:-}\"]" 'interface = "eth0"' '[vip.vrrp]' 'vrid = 52' 'link_local = "fe80::52"' \
      'priorities = { d1 = 200 }' "${SIX[@]}"
    grep '^sync' "$SCRATCH/vrrp"
  } >"$SCRATCH/cluster.toml"
}
# applied WHAT LINE…: applies that file and expects success.
applied() { rules "${@:2}"; expect "$1 is applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/cluster.toml"; }

# has HOST ADDRESS: true if HOST has the address. six_on HOST [ADDRESS]: true if only HOST has it
# (default: the IPv6 VIP).
has() { on "$1" ip -o addr show 2>/dev/null | grep -q " $2/"; }
has_six() { has "$1" "$V6"; }
six_on() { has "$1" "${2:-$V6}" && ! has "$(other "$1")" "${2:-$V6}"; }
comes_back() { power-on "$1" && enable_v6 "$1"; }

# keepalived_joins PRIORITY LINE…: starts keepalived on d2 and waits until it runs VRRP and has its
# servers.
keepalived_joins() {
  local log=$LVS_LAB_LOG/keepalived.d2.log
  PRIORITY=$1 KEEPALIVED=("${@:2}")
  : >"$log"
  keepalived_start d2
  wait_until 10 grep -q 'Entering BACKUP STATE' "$log" || give_up "keepalived does not start: $(tail -n 5 "$log")"
  wait_until 10 sends_to_all d2 || give_up "keepalived has no servers"
}
keepalived_stops() {
  local pid && pid=$(keepalived_pid d2)
  kill "$pid" && wait_until 5 not kill -0 "$pid" 2>/dev/null
}

# vrrp HOST JQ: queries HOST's status of the virtual router. vrrp_is HOST STATE and priority_is
# PRIORITY test d1's entry.
vrrp() { status "$1" ".vips[] | select(.name == \"web\") | .vrrp | $2"; }
vrrp_is() { [ "$(vrrp "$1" '.routers[] | select(.node == "d1") | .state')" = "$2" ]; }
priority_is() { [ "$(vrrp d1 '.routers[] | select(.node == "d1") | .priority')" = "$1" ]; }
routers_are() { [ "$(vrrp d1 '.routers | length')" = "$1" ]; }
# d2_joins: d2 joins as a director in place of keepalived, and becomes eligible for the VIP.
d2_joins() {
  start-agent d2
  wait_until 10 answers d2 || give_up "the agent of d2 does not answer"
  expect "d2 joins" show_output on d2 lvs-agent join 10.0.0.11 --token "$(token d1 --roles director)"
  wait_until 20 sends_to_all d2 || give_up "d2 has no servers"
  expect "d2 could take the VIP" wait_until 20 routers_are 2
}

# The advertisement interval in milliseconds.
PERIOD=1000
# takes NAME DIRECTOR CMD…: CMD makes DIRECTOR take the VIP, at a different advertisement phase on
# each call. Records the outage, with a request every 5 ms until a second after the move.
takes() {
  start probe "${PROBE[@]}" --every 5 --for 60
  beat "$(holder)"
  phase $(($(wc -w <<<"${KEPT[$1]:-}") + 1)) "$PERIOD"
  "${@:3}" || give_up "${*:3}"
  POLL=0.25 wait_until 40 holds "$2" || give_up "$1: the VIP is not on $2 alone after 40 s, but on: $(holder)"
  sleep 1
  end probe || give_up "$1: the probe was over before"
  collect probe
  keep "$1" "$(value outage_ms "$LINE")"
}

# The virtual router's MAC, the MAC that the client has for the VIP, and a test that they are equal.
VIRTUAL=00:00:5e:00:01:33
mac_of_vip() { on c curl -s -o /dev/null -m 1 "http://$VIP/" && on c ip neigh show "$VIP" dev eth0 | sed -n 's/.* lladdr \([^ ]*\).*/\1/p'; }
is_virtual() { [ "$(mac_of_vip)" = $VIRTUAL ]; }
