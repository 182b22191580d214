# The machines of ordinary-day: those of keepalived and HAProxy, the client's addresses, and the web
# servers. All balancers share the real servers, so an event hits them at the same instant.
# shellcheck shell=bash

PYTHON=(/usr/bin/python3 -I -S)
CLIENT_ADDRESSES=(10.0.0.{200..249})
# The agent's NAT services need a VIP that the servers do not have on lo.
declare -A VIP_OF=([agent-dr]=$VIP [agent-nat]=10.0.0.101 [keepalived-dr]=10.0.0.102
  [keepalived-nat]=10.0.0.103 [haproxy-proxy]=10.0.0.104 [agent_agentless-dr]=10.0.0.105
  [agent_agentless-nat]=10.0.0.106)
KEEPALIVED_HOST=10.0.0.13 HAPROXY_HOST=10.0.0.14
# Each tool and method has a range of ports, with two for each event.
declare -A FIRST_PORT=([agent-dr]=8100 [agent-nat]=8200 [keepalived-dr]=8300 [keepalived-nat]=8400
  [haproxy-proxy]=8500 [agent_agentless-dr]=8600 [agent_agentless-nat]=8700)
ALL_PORTS=8100-8799

# add_host NAME ADDRESS…: a network namespace on the lab's switch.
add_host() {
  local address
  ip netns add "$1" && ip link add "$1-0" type veth peer name eth0 netns "$1" &&
    ip link set "$1-0" master br0 up && ip -n "$1" link set lo up && ip -n "$1" link set eth0 up || return
  for address in "${@:2}"; do ip -n "$1" addr add "$address/24" dev eth0 || return; done
}

# prepare_by_hand SERVER TOOL GATEWAY: what the guides ask of a real server without an agent. NAT
# responses return through the director.
prepare_by_hand() {
  local first=${FIRST_PORT[$2-nat]}
  direct_routing "${VIP_OF[$2-dr]}" "$1" &&
    on "$1" ip route add default via "$3" table "$first" &&
    on "$1" ip rule add priority 10000 ipproto tcp sport "$first-$((first + 99))" table "$first"
}
prepare_server() {
  prepare_by_hand "$1" keepalived $KEEPALIVED_HOST &&
    prepare_by_hand "$1" agent_agentless "${VIP_OF[agent_agentless-nat]}"
}

# Linux 7 resizes the connection table as it fills. A connection that IPVS reschedules at that moment
# has two entries, and can go on with the old one. The clients' fixed schedule can hit that every time.
fix_table_sizes() {
  local host
  for host in d1 d2 keepalived; do ip netns exec $host sysctl -qew net.ipv4.vs.conn_lfactor=7 || return; done
}

prepare_hosts() {
  local server
  add_host keepalived $KEEPALIVED_HOST "${VIP_OF[keepalived-dr]}" "${VIP_OF[keepalived-nat]}" &&
    add_host haproxy $HAPROXY_HOST "${VIP_OF[haproxy-proxy]}" &&
    ip netns exec keepalived sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.{all,eth0}.send_redirects=0 &&
    printf 'addr add %s/24 dev eth0\n' "${CLIENT_ADDRESSES[@]}" | ip -n c -batch - || return
  for server in r1 r2 r3; do prepare_server $server || return; done
  fix_table_sizes
}

# start_web SERVER…: with $CAPACITY, on the ports of the current event.
declare -A WEB=()
start_web() {
  local server
  for server; do
    on "$server" "${PYTHON[@]}" "$DAY/server.py" "$server" "$CAPACITY" "${PORT[@]}" >>"$LVS_LAB_LOG/$server.web.log" 2>&1 &
    WEB[$server]=$!
    disown
  done
}
# signal_web SIGNAL SERVER…
signal_web() { local server && for server in "${@:2}"; do kill "-$1" "${WEB[$server]}" || return; done; }
web_has_exited() { ! kill -0 "${WEB[$1]}" 2>/dev/null; }
kill_webs() { local server && for server in r1 r2 r3; do web_has_exited $server || signal_web KILL $server; done; }

# lose_packets SERVER PERCENT: in both directions, until keep_packets SERVER. A connection to a
# service loses at most one packet in 3 s. Otherwise a few requests would time out by bad luck
# alone, under any balancer. The switch drops the outgoing packets, so that their sender gets no
# error.
lose_packets() {
  local by_chance="meta random 0-$((2 ** 32 * $2 / 100))"
  tc filter add dev "$1-0" ingress protocol ip pref 100 flower ip_tos 0x04/0xfc action drop &&
    on "$1" nft -f - <<NFT
table ip lossy {
  set unlucky { type ipv4_addr . inet_service; flags dynamic, timeout; timeout 3s; }
  chain incoming {
    type filter hook prerouting priority -500; iifname != eth0 accept
    tcp dport $ALL_PORTS ip saddr . tcp sport @unlucky accept
    $by_chance goto lose_incoming
  }
  chain outgoing {
    type filter hook postrouting priority 500; oifname != eth0 accept
    tcp sport $ALL_PORTS ip daddr . tcp dport @unlucky accept
    $by_chance goto lose_outgoing
  }
  chain lose_incoming { tcp dport $ALL_PORTS add @unlucky { ip saddr . tcp sport }; drop; }
  chain lose_outgoing { tcp sport $ALL_PORTS add @unlucky { ip daddr . tcp dport }; ip dscp set 1; }
}
NFT
}
# packets_lost SERVER: the number of outgoing packets that it has lost.
packets_lost() { tc -s -j filter show dev "$1-0" ingress | jq '[.[].options.actions[]?.stats.drops] | add'; }
keep_packets() { on "$1" nft delete table ip lossy && tc filter del dev "$1-0" ingress pref 100; }
