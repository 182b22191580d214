# Library for directors behind an ECMP router. The router, gw, runs BIRD, and the client, far, is
# behind it. r4 and r5 are directors too, so the lab needs --cluster none --real-servers 5.
# shellcheck shell=bash
. "$(dirname "${BASH_SOURCE[0]}")/router.sh"

VIP=198.51.100.1 V6=2001:db8:100::1
DIRECTORS=${DIRECTORS:-d1 d2 r4 r5} SERVERS="r1 r2 r3"
declare -A OCTET=([d1]=11 [d2]=12 [r4]=24 [r5]=25)

address6() { echo "2001:db8::${OCTET[$1]}"; }
far() { ip netns exec far "$@"; }
gw() { ip netns exec gw "$@"; }

# bgp_network [ipv6]: starts the router, and writes [bgp] into the directors' agent.toml.
bgp_network() {
  local host
  router_setup
  gw sysctl -qw net.ipv4.fib_multipath_hash_policy=1 net.ipv4.conf.{all,eth0}.rp_filter=0
  for host in $DIRECTORS; do
    if [[ $host = r* ]]; then crash-web "$host" && set_roles "$host" director; fi
    on "$host" ip route replace 192.0.2.0/24 via 10.0.0.1
    setting "$host" '[bgp]' 'local_as = 65001' '[[bgp.neighbor]]' 'address = "10.0.0.1"' 'remote_as = 65000'
  done
  [ -z "${1:-}" ] || bgp_ipv6
  {
    echo 'router id 10.0.0.1; protocol device {} protocol bfd { interface "*" { interval 500 ms; multiplier 3; }; }'
    echo 'protocol kernel { merge paths on; ipv4 { export all; }; } protocol kernel { merge paths on; ipv6 { export all; }; }'
    echo 'template bgp director { local as 65000; bfd on; connect delay time 1; error wait time 1, 2; }'
    for host in $DIRECTORS; do
      echo "protocol bgp $host from director { neighbor $(address "$host") as 65001; ipv4 { import all; export none; }; }"
      [ -z "${1:-}" ] || echo "protocol bgp ${host}_6 from director { neighbor $(address6 "$host") as 65001; ipv6 { import all; export none; }; }"
    done
  } >"$SCRATCH/gw.conf"
  gw bird -c "$SCRATCH/gw.conf" -s "$SCRATCH/gw.ctl" || give_up "the router does not start"
}
# fast_bfd: 3 x 30 ms from now on. It slows the lab down, so only a power loss gets it.
fast_bfd() { sed -i 's/interval 500 ms/interval 30 ms/' "$SCRATCH/gw.conf" && birdc -s "$SCRATCH/gw.ctl" configure >/dev/null; }
# router_imports all|none DIRECTOR: sets the router's filter for its IPv4 routes.
router_imports() { sed -i "/^protocol bgp $2 /s/import [a-z]*/import $1/" "$SCRATCH/gw.conf" && birdc -s "$SCRATCH/gw.ctl" configure >/dev/null; }
bgp_ipv6() {
  local host
  for host in gw far; do ip netns exec $host sysctl -qw net.ipv6.conf.{all,eth0}.accept_dad=0 net.ipv6.conf.all.disable_ipv6=0; done
  gw sysctl -qw net.ipv6.conf.all.forwarding=1 net.ipv6.fib_multipath_hash_policy=1
  gw ip addr add 2001:db8::1/64 dev eth0 nodad && gw ip addr add 2001:db8:2::1/64 dev eth1 nodad
  far ip addr add 2001:db8:2::2/64 dev eth0 nodad && far ip route add default via 2001:db8:2::1
  for host in $DIRECTORS $SERVERS; do add_v6_address "$host" && on "$host" ip route add 2001:db8:2::/64 via 2001:db8::1; done
  for host in $DIRECTORS; do setting "$host" '[[bgp.neighbor]]' 'address = "2001:db8::1"' 'remote_as = 65000'; done
}

# start_daemon HOST [OPTION…]: runs the installed BIRD, or $DAEMON if HOST is $DAEMON_HOST, with the
# unchanged output of bgp-config. DAEMON is bird2, bird3, frr8 or frr10, and needs --routing-daemons.
start_daemon() {
  local program programs=(zebra bfdd bgpd) bird=(on "$1" bird -s "$SCRATCH/$1.ctl" -P "$SCRATCH/$1.pid")
  [ "$1" != "${DAEMON_HOST:-}" ] || bird=(unpacked usr/sbin/bird -u bird -g bird -s /run/bird/bird.ctl -P "/run/bird/$1.pid")
  if [[ $1 != "${DAEMON_HOST:-}" || $DAEMON = bird* ]]; then
    install -d -o bird -g bird /run/bird
    # It reads the file as its own user.
    chmod a+x "$SCRATCH"
    on "$1" lvs-agent bgp-config --daemon bird "${@:2}" >"$SCRATCH/$1.conf" && "${bird[@]}" -c "$SCRATCH/$1.conf"
    return
  fi
  mkdir -p "/run/frr/$1" "/etc/frr/$1" && touch "/etc/frr/$1/vtysh.conf" && chown -R frr:frr /run/frr
  on "$1" lvs-agent bgp-config --daemon frr "${@:2}" >"/etc/frr/$1/frr.conf" || return
  [ "$DAEMON" = frr8 ] || programs=(mgmtd "${programs[@]}")
  for program in "${programs[@]}"; do unpacked "usr/lib/frr/$program" -d -N "$1" -P 0 2>/dev/null || return; done
  unpacked usr/bin/vtysh -N "$1" -b &>"$SCRATCH/vtysh" || { cat "$SCRATCH/vtysh" && false; }
}
# unpacked PROGRAM ARG…: runs a program of $DAEMON's Debian release on $DAEMON_HOST.
unpacked() {
  local root=$LVS_LAB_ROUTING_DAEMONS/trixie loader=usr/lib libraries
  [[ $DAEMON != bird2 && $DAEMON != frr8 ]] || root=$LVS_LAB_ROUTING_DAEMONS/bookworm loader=lib
  libraries=$(printf '%s:' "$root"/{usr/,}lib/*-linux-gnu "$root"/usr/lib/*-linux-gnu/frr)
  on "$DAEMON_HOST" "$root/$loader"/*-linux-gnu/ld-linux-*.so.? --library-path "${libraries%:}" "$root/$1" "${@:2}"
}
# signal_daemon SIGNAL HOST: sends it to all processes of the host's routing daemon.
signal_daemon() { cat {"$SCRATCH",/run/bird}/"$2.pid" "/run/frr/$2"/*.pid 2>/dev/null | xargs kill -s "$1"; }
stop_bird() { birdc -s "$SCRATCH/$1.ctl" down >/dev/null; }

# join_node HOST, and bgp_cluster DIRECTOR…: a cluster of these directors, with their routing
# daemons, and the servers.
join_node() { start-agent "$1" && wait_until 10 on "$1" lvs-agent join 10.0.0.11 --token "$TOKEN" >/dev/null 2>&1; }
init_cluster() { on d1 lvs-agent init >/dev/null 2>&1 && TOKEN=$(token d1 --uses 16 --roles director,real-server,witness) && [ -n "$TOKEN" ]; }
bgp_cluster() {
  local host
  for host in "$@"; do start_daemon "$host" || give_up "the routing daemon does not start on $host"; done
  start-agent d1 && wait_until 10 init_cluster || give_up "d1 does not found a cluster"
  for host in "${@:2}" $SERVERS; do stagger "$host" && join_node "$host" || give_up "$host does not join"; done
}

# bgp_group MODE ADDRESS…, and bgp_service NAME LINE…, with servers whose addresses begin with
# $PREFIX.
bgp_group() { printf '[[vip]]\nname = "web"\nmode = "%s"\naddresses = [%s]\n' "$1" "$(printf '"%s", ' "${@:2}")"; }
bgp_service() {
  local n
  printf '[[service]]\nname = "%s"\nvip = "web"\n' "$1" && printf '%s\n' "${@:2}" 'check = { type = "http", path = "/" }'
  for n in 1 2 3; do printf '[[service.server]]\nname = "r%d"\nnode = "r%d"\naddress = "%s%d"\n' $n $n "${PREFIX:-10.0.0.2}" $n; done
}
# apply: the cluster file on standard input. It must not run in a subshell.
apply() { cat >"$SCRATCH/cluster.toml" && { show_output on d1 lvs-agent apply --yes --prune "$SCRATCH/cluster.toml" || give_up "the configuration is refused"; }; }

# next_hops [ADDRESS]: the directors to which the router's kernel sends the VIP's traffic.
next_hops() {
  local routes host hops=() vip=${1:-$VIP} family=-4
  [[ $vip != *:* ]] || family=-6
  routes=$(ip -n gw $family route show "$vip")
  for host in $DIRECTORS; do
    if [[ $routes =~ via\ (10\.0\.[01]\.|2001:db8::)${OCTET[$host]}\  ]]; then hops+=("$host"); fi
  done
  echo "${hops[*]}"
}
routed_to() { [ "$(next_hops "${2:-}")" = "$1" ]; }
# has_no_route DIRECTOR: the router has no route from it, not even a last resort.
has_no_route() { ! birdc -s "$SCRATCH/gw.ctl" show route protocol "$1" | grep -q "$VIP"; }
# expect_routes TEXT SECONDS DIRECTORS [ADDRESS]: waits for these next hops, and explains a failure.
expect_routes() {
  if wait_until "$2" routed_to "$3" "${4:-}"; then verdict yes "$1"; else
    verdict no "$1: the router uses '$(next_hops "${4:-}")', not '$3'"
    show_output on r1 lvs-agent status
  fi
}
# A director stays degraded for 5 s after a fault.
all_fit() { wait_until 15 fitness_is r1 ""; }
# has_condition "CODE NODE"
has_condition() { status r1 '.conditions[] | "\(.code) \(.node)"' | grep -qx -- "$1"; }
no_bgp_condition() { ! status r1 '.conditions[].code' | grep -q ^bgp_; }
# evidence_is "EVIDENCE…": of each director's route.
evidence_is() { [ "$(status r1 '.vips[0].bgp[].evidence' | xargs)" = "$1" ]; }

# load CONNECTIONS [ADDRESS]: starts requests and opens connections. unharmed NAME: ends them, and
# expects that none failed.
load() {
  start requests far_probe http "http://${2:-$VIP}/" --every 20
  start connections far_probe tcp "${2:-$VIP}:80" --connections "$1" --every 1000 --timeout 3000
  sleep 1
}
far_probe() { exec ip netns exec far probe "$@" --for 600; }
unharmed() {
  # Every connection sends again, and every request ends.
  sleep 1.2
  expect "$1: the load was still running" end requests connections
  collect requests && expect_eq "$1: failed requests" "$(value failed "$LINE")" 0
  collect connections && expect_eq "$1: connections alive" "$(value alive "$LINE")" "$(value connections "$LINE")"
}

# expect_even_shares: each of four directors gets 20% to 30% of 1,000 new connections.
expect_even_shares() {
  local host open
  for host in $DIRECTORS; do on "$host" ipvsadm -Z; done
  start connections far_probe tcp "$VIP:7" --connections 1000 --every 1000
  # Sync gives every director all entries, so count those that it has scheduled. The kernel sums them every 2 s.
  sleep 4
  for host in $DIRECTORS; do
    open=$(on "$host" ipvsadm -Ln --stats --exact -t "$VIP:7" | awk '$1 == "->" && $2 ~ /^10/ { n += $3 } END { print n }')
    figure "connections.$host" "$open"
    expect "$host has $open of 1,000 connections" [ $((open >= 200 && open <= 300)) = 1 ]
  done
  end connections && collect connections
}

# expect_power_off DIRECTOR: only its share of the requests fails, for at most 150 ms.
expect_power_off() {
  local window failed
  fast_bfd
  start connections far_probe tcp "$VIP:80" --connections 1000 --every 1000 --timeout 3000
  sleep 1
  start requests far probe http "http://$VIP/" --every 2 --for 1 --timeout 500 --log "$SCRATCH/requests.log"
  sleep 0.4
  power-off "$1"
  collect requests && failed=$(value failed "$LINE")
  window=$(awk '$3 != "ok" { if (first == "" || $1 < first) first = $1; if ($1 > last) last = $1 } END { printf "%d", last - first }' "$SCRATCH/requests.log")
  expect_le power_off_window_ms "$window" 150
  # A quarter of the 75 requests of 150 ms, and a margin for chance.
  expect_le power_off_failed "$failed" 25
  sleep 1.5
  end connections && collect connections
  expect_eq "connections alive after the power loss" "$(value alive "$LINE")" 1000
  figure power_off_stall_ms "$(value stall_ms "$LINE")"
}
