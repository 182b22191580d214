#!/bin/bash
# A VIP move between an agent and keepalived, in either role, causes no longer an outage than
# between two keepalived instances. The master loses power, returns, stops and starts. Runs
# keepalived's default (VRRPv2 over IPv4, no password) and VRRPv3 over IPv6 together.
# lab: --cluster none --timeout 1800 -- three router pairs, each with failovers of three seconds
. "$(dirname "$0")/../../lib.sh"
TIMES=${TIMES:-$(short_or_long 1 20)}
. "$(dirname "$0")/../../lib/phases.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"
. "$(dirname "$0")/../../lib/vrrp.sh"

# group NAME ADDRESS PRIORITY SERVERS LINE…: prints a VIP group with these lines in [vip.vrrp], and
# a service. The servers are agentless, as with keepalived.
group() {
  local n
  printf '%s\n' '[[vip]]' "name = \"$1\"" "addresses = [\"$2\"]" 'interface = "eth0"' '[vip.vrrp]' "priorities = { d1 = $3 }" "${@:5}" \
    '[[service]]' "name = \"$1\"" "vip = \"$1\"" 'port = 80' 'forward = "dr"' '[service.check]' 'type = "http"' 'interval = "1s"'
  for n in 1 2 3; do printf '%s\n' '[[service.server]]' "name = \"r$n\"" "address = \"$4$n\"" 'agentless = true'; done
}
# rules PRIORITY: gives d1 this priority in both groups.
rules() {
  {
    group web "$VIP" "$1" 10.0.0.2 'vrid = 51' 'version = 2'
    group six $V6 "$1" 2001:db8::2 'vrid = 52' 'link_local = "fe80::52"'
  } >"$SCRATCH/cluster.toml"
}
answered_v6() { on c curl -sf -m 1 -o /dev/null "http://[$V6]/"; }

# does STEP DIRECTOR PROGRAM: runs a step for `keepalived` or `agent`. The agent starts at boot by
# itself.
does() {
  case $3.$1 in
  *.power_off) power-off "$2" ;;
  agent.power_on) power-on "$2" && add_v6_address "$2" ;;
  keepalived.power_on) power-on "$2" && add_v6_address "$2" && keepalived_start "$2" ;;
  agent.stop) stop-agent "$2" ;;
  keepalived.stop) kill "$(keepalived_pid "$2")" ;;
  agent.start) start-agent "$2" ;;
  keepalived.start) keepalived_start "$2" ;;
  esac
}
# moves PAIR MASTER PROGRAM: the higher-priority router loses the VIPs and preempts again, by power
# loss and by stop.
moves() {
  local n step to
  wait_until 10 six_on "$2" || give_up "$1: the IPv6 VIP is not on $2"
  wait_until 10 answered_v6 || give_up "$1: clients are not answered over IPv6"
  for ((n = 1; n <= TIMES; n++)); do
    for step in power_off power_on stop start; do
      case $step in power_off | stop) to=$(other "$2") ;; *) to=$2 ;; esac
      start six on c probe http "http://[$V6]/" --every 5 --for 60
      takes "$step.$1" "$to" does $step "$2" "$3"
      wait_until 5 six_on "$to" || give_up "$step.$1: the IPv6 VIP does not follow to $to"
      sleep 0.5
      end six || give_up "$step.$1: the probe of IPv6 was over before"
      collect six
      keep "$step.$1.ipv6" "$(value outage_ms "$LINE")"
    done
  done
}

for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
for host in r1 r2 r3; do on $host ip addr add "$V6/128" dev lo; done
MORE_INSTANCES="$(instance_six @priority)
$(virtual_server $V6 2001:db8::21 2001:db8::22 2001:db8::23)"
keepalived_setup '  advert_int 1'
sleep 1
moves two_keepalived d1 keepalived
for host in d1 d2; do power-off $host && power-on $host && add_v6_address $host; done

rules 150
form-cluster --hosts d1 "$SCRATCH/cluster.toml" || give_up "no cluster"
wait_until 20 holds d1 || give_up "d1 does not become master"
keepalived_joins 100 '  advert_int 1'
moves agent_master d1 agent

keepalived_stops
applied "a lower priority" 100
keepalived_joins 150 '  advert_int 1'
wait_until 10 holds d2 || give_up "keepalived does not become master"
moves keepalived_master d2 keepalived
expect_eq problems "$(problems d1)" ''

# All pairs use the same priorities, so their figures differ by a few milliseconds. The client sends
# a request every 5 ms.
TOLERANCE=25
for step in power_off power_on stop start; do
  for way in '' .ipv6; do
    summary $step.two_keepalived$way - -
    most=$(($(in_order $step.two_keepalived$way | tail -n 1) + TOLERANCE))
    for pair in agent_master keepalived_master; do summary $step.$pair$way - $most; done
  done
done
