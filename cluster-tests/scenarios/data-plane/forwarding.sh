#!/bin/bash
# Each forwarding method carries requests to every server. The kernel settings that it needs are
# applied on both sides, restored after manual changes, and removed by `leave`.
# lab: --gate --packages nft:nftables -- six forwarding methods in turn
. "$(dirname "$0")/../../lib.sh"

expect "the cluster serves at first" wait_until 20 serves
on r2 sysctl -qw net.ipv4.conf.all.rp_filter=1
# Prints the network state that the agent may change. Tunnel devices are ignored, because they
# remain while their modules are loaded.
machine() {
  on "$1" sh -c 'ip -o addr | sed "s/valid_lft.*//"; ip rule; ip route show table all; ip -o link | grep -o "^.*[<,]UP[,>]" | cut -d: -f2; ip fou show
    grep . /proc/sys/net/ipv4/conf/*/rp_filter /proc/sys/net/ipv4/conf/*/arp_ignore /proc/sys/net/ipv4/conf/*/arp_announce /proc/sys/net/ipv4/conf/*/send_redirects /proc/sys/net/ipv4/ip_forward' |
    grep -vE "tunl0|gre0|gretap0|erspan0|sit0"
}

# echoed PORT: sends a file through the service and compares the echo, like the kernel's IPVS
# selftests.
head -c 32000 /dev/urandom | base64 -w 0 | head -c 32000 >"$SCRATCH/file"
echoed() {
  on c timeout 10 bash -c 'exec 3<>"/dev/tcp/$1/$2" && { cat "$3" >&3 & head -c 32000 <&3 | cmp - "$3"; }' - "$VIP" "$1" "$SCRATCH/file"
}
# forwarded NAME KEYS: applies the service with this method and tests it. NAT also translates the
# port, from 8080.
forwarded() {
  local port=80
  [[ $1 = nat* ]] && port=8080
  {
    printf '[[vip]]\nname = "web"\naddresses = ["%s"]\ninterface = "eth0"\n' "$VIP"
    printf '[[service]]\nname = "http"\nvip = "web"\nport = %s\nscheduler = "rr"\n%b\n' "$port" "$2"
    printf '[service.check]\ntype = "http"\npath = "/"\ninterval = "500ms"\n'
    for n in 1 2 3; do
      printf '[[service.server]]\nname = "r%d"\naddress = "10.0.0.2%d"\n' $n $n
      [[ $1 = nat* ]] && printf 'port = 80\n'
    done
  } >"$SCRATCH/$1.toml"
  show_output on d1 lvs-agent apply --prune "$SCRATCH/$1.toml" || return
  # Until every node has applied it, packets may still use the old method or reach an unprepared
  # server.
  in_every_kernel() { [ "$(status d1 '.cluster.revision as $new | [.nodes[].revision == $new] | all')" = true ]; }
  expect "$1: every node's kernel has it" wait_until 15 in_every_kernel
  all_in() { [ "$(status d1 '[.services[0].servers[] | select(.state == "in")] | length')" = 3 ]; }
  URL=http://$VIP:$port/
  serves_by() { all_in && for _ in 1 2 3 4 5 6; do on c curl -sf -m 0.3 -o /dev/null "$URL" || return; done; }
  expect "$1: all servers are in, and answer" wait_until 15 serves_by
  expect "$1: a file comes back as it was sent" echoed "$port"
  probe_shares probe "$URL" --every 10 --for 2
  collect probe
  expect_eq "$1: failed requests" "$(value failed "$LINE")" 0
  for n in 1 2 3; do expect_ge "$1: requests of r$n" "$(requests r$n "$LINE")" 50; done
}

# Prints d1's sysctls for IPVS conntrack, IP forwarding and ICMP redirects.
on_director() { on d1 sysctl -n net.ipv4.vs.conntrack net.ipv4.ip_forward net.ipv4.conf.{all,eth0}.send_redirects | tr '\n' ' '; }
untranslated=$(on_director)

# Record r2's state without the agent's changes.
on r2 lvs-agent withdraw >/dev/null
machine r2 >"$SCRATCH/r2.before"
stop-agent r2 && start-agent r2
expect "r2 is back" wait_until 20 serves

# The client's TCP MSS, which excludes 12 bytes of timestamp option.
segments() { on c bash -c 'exec 3<>"/dev/tcp/$1/80" && ss -tinH dst "$1" | grep -o " mss:[0-9]*"' - "$VIP" | head -n 1; }
forwarded nat 'forward = "nat"'
has_way() { on r1 ip rule | grep -q "^7400:.* fwmark 0x4c0010../0xffffffbf lookup"; }
expect "nat: answers of port 80 go back through the director" has_way
expect_eq "nat: connection tracking, forwarding and redirects of d1" "$(on_director)" "0 1 0 0 "
expect "nat: no VIP on the real server" not vip_on_lo r1
on r1 ip rule del priority 7400
expect "nat: a deleted policy rule is restored" wait_until 3 has_way
holder_now=$(holder)
start probe on c probe http "$URL" --every 5 --for 3
sleep 1
power-off "$holder_now"
collect probe
expect_le "nat: outage when the holder is powered off (ms)" "$(value outage_ms "$LINE")" 400
power-on "$holder_now"
expect "nat: both directors are there again" wait_until 30 sees_reachable d1 d2
forwarded nat-from-director 'forward = "nat"\nsource_nat = true'
expect "nat from the director's address: real servers need no route" not has_way
# A service on all ports has no source port that identifies its responses.
{
  printf '[[vip]]\nname = "web"\naddresses = ["%s"]\ninterface = "eth0"\n' "$VIP"
  printf '[[service]]\nname = "http"\nvip = "web"\nport = "all"\nforward = "nat"\npersistence = {}\n'
  printf '[[service.server]]\nname = "r1"\naddress = "10.0.0.21"\n'
} >"$SCRATCH/nat-all.toml"
expect "nat of all ports is applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/nat-all.toml"
answers_at_80() { [ "$(status d1 '.services[0].servers[0].state')" = in ] && on c curl -sf -m 0.3 -o /dev/null "http://$VIP/"; }
expect "nat of all ports: the client is answered" wait_until 15 answers_at_80
expect_eq "nat of all ports: the long ranges, which leave out the ports of r1's agent" \
  "$(on r1 nft list chain ip lvs-agent-reply responses | grep -o 'tcp sport [0-9-]*' | cut -d' ' -f3 | xargs)" "23-7399 7402-32767 61000-65534"
forwarded ipip 'forward = "tun"'
expect_eq "tun: clients send segments that fit into the tunnel" "$(segments)" " mss:1388"
expect "tun: nothing is left of nat" not has_way
expect_eq "tun: connection tracking, forwarding and redirects of d1, as before nat" "$(on_director)" "$untranslated"
on r2 ip link set tunl0 down
is_up() { on r2 ip -o link show tunl0 | grep -q "[<,]UP"; }
expect "tun: a tunnel that is set down is brought up again" wait_until 3 is_up
# Checks may have failed on r2 while the tunnel was down.
sleep 2
expect "tun: both directors send to all" wait_until 10 both sends_to_all
forwarded gre 'forward = "tun"\ntunnel = "gre"'
forwarded gue 'forward = "tun"\ntunnel = "gue"\ntunnel_port = 6081'
expect "gue: the port takes packets" sh -c "ip netns exec r3 ip fou show | grep -q 'port 6081 gue'"
forwarded dr 'forward = "dr"'
is_gone() { ! on r1 sh -c 'ip rule; ip fou show; ip -o link' | grep -qE "7400:|port 6081|tunl0:.*[<,]UP"; }
expect "dr: nothing is left of the others" wait_until 3 is_gone
expect_eq "dr: clients send segments of a whole packet" "$(segments)" " mss:1448"

# A port list and range on an address range. The web servers listen on ports 7 and 80.
{
  printf '[[vip]]\nname = "web"\naddresses = ["%s-10.0.0.103"]\ninterface = "eth0"\n' "$VIP"
  printf '[[service]]\nname = "http"\nvip = "web"\nport = [7, "79-81"]\nscheduler = "rr"\n'
  for n in 1 2 3; do printf '[[service.server]]\nname = "r%d"\naddress = "10.0.0.2%d"\n' $n $n; done
} >"$SCRATCH/ranges.toml"
expect "ranges are applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/ranges.toml"
answered_on_each() { for n in 100 101 103; do on c curl -sf -m 0.3 -o /dev/null "http://10.0.0.$n/" || return; done; }
expect "a port inside a range is answered on the first, a middle and the last address" wait_until 15 answered_on_each
expect "another port of the list answers, too" echoed 7

# After all these methods, `leave` restores the server's original state.
expect "r2 leaves" show_output on r2 lvs-agent leave --yes
expect_eq "leftovers on r2" "$(diff "$SCRATCH/r2.before" <(machine r2))" ""
