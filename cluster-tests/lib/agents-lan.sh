# Library for scenarios whose agents use a separate LAN (eth1, 10.0.1.x), with clients, VIP and
# servers on eth0. Source it after lib.sh, and use --cluster none --real-servers 6. r1 to r3 are
# voting witnesses; r4 to r6 are agentless servers.
# shellcheck shell=bash

agents_address() { echo "10.0.1.$(address "$1" | sed 's/.*[.]//')"; }
# port open|shut HOST: enables or blocks the host's port on the agents' switch. The carrier stays
# up, so the host does not notice.
port() { bridge link set dev "$2-1" state "$([ "$1" = shut ] && echo 0 || echo 3)"; }
agents_cut() { local host && for host in "$@"; do port shut "$host"; done; }
agents_heal() { local host && for host in d1 d2 r1 r2 r3; do port open $host; done; }

agents_lan() {
  local host
  ip link add br1 type bridge stp_state 0 forward_delay 0 mcast_snooping 0 && ip link set br1 up
  for host in d1 d2 r1 r2 r3; do
    ip link add "$host-1" type veth peer name eth1 netns "$host" && ip link set "$host-1" master br1 up
    ip -n "$host" link set eth1 up && ip -n "$host" addr add "$(agents_address "$host")/24" dev eth1
    on "$host" sed -i "s/^address = .*/address = \"$(agents_address "$host")\"/" /etc/lvs-agent/agent.toml
  done
  for host in r1 r2 r3; do set_roles $host witness; done
  direct_routing "$VIP" "r4 r5 r6"
  start-agent d1 d2 r1 r2 r3
  for host in d1 d2 r1 r2 r3; do wait_until 10 answers $host || return 1; done
  show_output on d1 lvs-agent init || return 1
  for host in d2 r1 r2 r3; do stagger $host && show_output on $host lvs-agent join "$(agents_address d1)" --token "$(token d1 --roles director,witness)" || return 1; done
  {
    printf '[[vip]]\nname = "web"\naddresses = ["%s"]\ninterface = "eth0"\n' "$VIP"
    printf '[[service]]\nname = "web"\nvip = "web"\nport = 80\nscheduler = "rr"\n  [service.check]\n  type = "tcp"\n  interval = "200ms"\n'
    for host in r4 r5 r6; do printf '  [[service.server]]\n  name = "%s"\n  address = "%s"\n  agentless = true\n' $host "$(address $host)"; done
  } >"$SCRATCH/agents-lan.toml"
  show_output on d1 lvs-agent apply --prune "$SCRATCH/agents-lan.toml" || return 1
  wait_until 30 held && wait_until 30 both sends_to r4 && five_voters && wait_until 30 five_vote && wait_until 10 three_answers
}
three_answers() { local n && for n in 1 2 3; do on c curl -sf -m 0.5 -o /dev/null "http://$VIP/" || return 1; done; }
five_vote() { [ "$(status d1 '.cluster.voters | sort | join(" ")')" = "d1 d2 r1 r2 r3" ]; }

mode_is() { [ "$(status "$1" '.vips[0].mode')" = "$2" ]; }
# watching SECONDS: sends a request every 5 ms, and samples both kernels and ARP every 2 ms.
watching() {
  start probe on c probe http "http://$VIP/" --every 5 --for "$1" --timeout 200
  start watch watch-holders --every 2 --arp-every 2 --for "$1" --log "$LVS_LAB_LOG/watch.log"
}

# without_agents_network NAME PHASE HOST…: blocks these hosts on the agents' switch, then unblocks
# them. PHASE (ms) shifts the fault relative to lease renewals. The holder must serve throughout,
# and one MAC must answer at every sample.
without_agents_network() {
  local name=$1 phase=$2 first second && shift 2
  first=$(holder)
  mark
  watching 6
  sleep "1.$(printf %03d "$phase")"
  agents_cut "$@"
  collect watch
  expect_le "unheld_ms_$name" "$(value unheld_ms "$LINE")" 0
  expect_eq "$name: most MACs that answer ARP" "$(value arp_macs_max "$LINE")" 1
  expect_eq "$name: most holders at a time" "$(value holders_max "$LINE")" 1
  collect probe
  figure "outage_ms_$name" "$(value outage_ms "$LINE")"
  expect_le "failed_requests_$name" "$(value failed "$LINE")" 0
  second=$(holder)
  expect_eq "$name: the holder" "$second" "$first"
  expect "$name: $second reports that it does so in fallback mode" mode_is "$second" fallback
  expect "$name: so does its log" logged "holding the VIP in fallback mode" "$second"
  watching 8
  sleep "1.$(printf %03d $((phase * 3)))"
  agents_heal
  collect watch
  expect_eq "$name: most MACs that answer ARP after healing" "$(value arp_macs_max "$LINE")" 1
  expect_eq "$name: changes of holder after healing" "$(value changes "$LINE")" 0
  collect probe
  expect_eq "$name: failed requests after healing" "$(value failed "$LINE")" 0
  expect_eq "$name: holder after healing" "$(holder)" "$second"
  expect "$name: it holds it by a lease again" wait_until 5 mode_is "$second" lease
}
