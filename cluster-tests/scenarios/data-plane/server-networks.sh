#!/bin/bash
# Real servers with a strict rp_filter and their default route on a second interface serve far
# clients, and a container gets long uploads by tunnel without ICMP, and outlives Docker's proxy.
# lab: --both-kernels --packages nft:nftables,socat:socat
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"
. "$(dirname "$0")/../../lib/router.sh"

router_setup
ip netns add container
for name in gw far container; do at_exit ip netns del $name; done
for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
SERVICE_ADDRESSES="\"$VIP\""
expect "the cluster serves at first" wait_until 20 serves

# r1 is strict by `all`, r2 by its interface. Both reach the client by an uplink of their own.
for n in 1 2; do
  ip -n gw link add up$n type veth peer name uplink netns r$n
  ip netns exec gw sh -c "ip addr add 10.$n.0.1/24 dev up$n && ip link set up$n up"
  on r$n sh -c "ip addr add 10.$n.0.2/24 dev uplink && ip link set uplink up && ip route replace 192.0.2.0/24 via 10.$n.0.1"
done
on r1 sysctl -qw net.ipv4.conf.all.rp_filter=1
on r2 sysctl -qw net.ipv4.conf.{eth0,uplink}.rp_filter=1
filters() { for host in r1 r2; do on $host sysctl -n net.ipv4.conf.{all,eth0,uplink}.rp_filter; done | xargs; }
for method in dr nat tun; do
  applied $method < <(group "$VIP" && service http 'port = 80' "forward = \"$method\"" && server r1 && server r2)
  line=$(ip netns exec far probe http "http://$VIP/" --every 20 --for 0.4 --timeout 300)
  expect_eq "$method: failed requests" "$(value failed "$line")" 0
  [ $method != dr ] || expect_eq "dr: rp_filter of all, eth0 and uplink on r1 and r2" "$(filters)" "1 2 0 0 2 1"
done
applied "no service" < <(group "$VIP")
expect_eq "rp_filter without a service" "$(filters)" "1 0 0 0 1 1"

# r3 publishes port 8000 of a container, and the client ignores ICMP errors.
ip -n r3 link add pods type veth peer name eth0 netns container
inside() { ip netns exec container "$@"; }
inside sysctl -qw net.ipv6.conf.eth0.{accept_dad=0,disable_ipv6=0}
on r3 sysctl -qw net.ipv6.conf.pods.{accept_dad=0,disable_ipv6=0} net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1
on r3 sh -c 'ip link set pods up && ip addr add 172.18.0.1/24 dev pods && ip addr add fd00::1/64 dev pods nodad'
inside sh -c 'ip link set eth0 up && ip addr add 172.18.0.2/24 dev eth0 && ip addr add fd00::2/64 dev eth0 nodad &&
  ip route add default via 172.18.0.1 && ip route add default via fd00::1'
ip netns exec container socat TCP6-LISTEN:8000,fork,reuseaddr SYSTEM:'wc -c' >/dev/null 2>&1 &
on r3 nft 'table inet published { chain ports { type nat hook prerouting priority dstnat
  meta nfproto ipv4 tcp dport 8000 dnat ip to 172.18.0.2; meta nfproto ipv6 tcp dport 8000 dnat ip6 to fd00::2; }; }'
on c nft 'table inet deaf { chain input { type filter hook input priority 0; icmp type destination-unreachable drop; icmpv6 type packet-too-big drop; }; }'
on c ip link set eth0 gso_max_segs 1
SERVICE_ADDRESSES="\"$VIP\", \"$V6\""
applied container < <(group "$VIP" $V6 && service upload 'port = 8000' 'forward = "tun"' && server r3 && server6 r3)
for vip in "$VIP" "[$V6]"; do
  expect_eq "bytes that reach the container at $vip" "$(head -c 40000 /dev/zero | on c timeout 3 socat -t 3 - "TCP:$vip:8000")" 40000
done

# Docker redirects a published port, also for local clients. Its proxy holds the port, and ends
# when the daemon is upgraded.
on r3 nft 'add chain inet published local { type nat hook output priority -100; }; add rule inet published local ip daddr 10.0.0.23 tcp dport 8000 dnat ip to 172.18.0.2'
start proxy on r3 socat TCP4-LISTEN:8000,fork TCP:172.18.0.2:8000
SERVICE_ADDRESSES="\"$VIP\""
applied "a checked container" < <(group "$VIP" && service upload 'port = 8000' 'check = { type = "tcp" }' && server r3)
is_up() { [ "$(status d1 '.services[0].servers[0].verdict')" = up ]; }
wait_until 10 is_up || give_up "the container is not up"
end proxy
POLL=0.5 expect "it stays up without Docker's proxy" not wait_until 2 not is_up
