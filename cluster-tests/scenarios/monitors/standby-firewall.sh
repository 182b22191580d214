#!/bin/bash
# A director's firewall drops traffic that no probe sends, such as a standby's future clients.
# `health` warns, and stays OK beside rules that may admit the traffic.
# lab: --packages nft:nftables
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"

SERVICE_ADDRESSES="\"$VIP\""
applied "NAT and VRRP" < <(group "$VIP" && service nat 'port = 80' 'forward = "nat"' 'source_nat = true' && server r1 && server r2 &&
  printf '%s\n' '[[vip]]' 'name = "routers"' 'interface = "eth0"' 'addresses = ["10.0.0.101"]' '[vip.vrrp]' 'vrid = 5')
is_ok() { on r1 lvs-agent health >/dev/null; }
has_master() { [ "$(holder 10.0.0.101 | wc -l)" = 1 ]; }
wait_until 20 has_master && POLL=1 wait_until 30 is_ok || give_up "the cluster is not healthy: $(problems d1)"
standby=$(other "$(holder)") master=$(holder 10.0.0.101)

# wall HOST HOOK RULES: a chain that drops by default.
wall() { on "$1" nft "table inet wall { chain $2 { type filter hook $2 priority 0; policy drop; $3; }; }"; }
# warns HOST WORDS [SECONDS]: expects this warning until the firewall is removed.
warns() {
  POLL=1 expect "a warning says '$2'" wait_until "${3:-12}" problem r1 "$2"
  expect "health is not OK" not is_ok
  on "$1" nft delete table inet wall
  POLL=1 expect "it ends with the firewall" wait_until 8 is_ok
}
AGENTS='iif lo accept; ct state established,related accept; meta l4proto icmp accept; tcp dport 7400 accept; udp dport { 7400, 7401 } accept'

wall "$standby" forward 'oifname "docker0" ct state established,related accept; iifname "docker0" accept'
warns "$standby" "service nat would fail after a failover to $standby: chain .inet wall forward. drops the responses"
# The blocklist is larger than the agent reads.
{
  echo 'table inet wall { set blocked { type ipv4_addr; elements = {'
  seq 0 19999 | awk '{ printf "100.64.%d.%d,\n", $1 / 256, $1 % 256 }'
  echo '}; }; }'
} | on "$standby" nft -f -
wall "$standby" input "ip saddr @blocked drop; $AGENTS; meta l4proto 112 accept"
warns "$standby" "service nat would fail after a failover to $standby: chain .inet wall input. drops TCP port 80"
wall "$master" input "$AGENTS; tcp dport 80 accept"
warns "$master" "VIP routers would be active on two directors .* on $master drops VRRP"

echo "== Rules for the clients' network, VRRP's multicast group and translated connections"
for host in d1 d2; do
  wall $host input "$AGENTS; ip daddr 224.0.0.18 accept; ip saddr 10.0.0.0/24 meta l4proto tcp accept"
  wall $host forward 'ct status snat accept'
  on $host nft 'table ip unused { flags dormant; chain input { type filter hook input priority 0; policy drop; }; }'
done
sleep 12
expect "health is OK" show_output on r1 lvs-agent health
on d1 lvs-agent switchover web --to "$standby" --wait >/dev/null
expect "and the standby does serve" serves_client
