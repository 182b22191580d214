#!/bin/bash
# A director that drops a UDP service withdraws. One whose firewall stops only its own probes does
# not. `plan` warns of a VIP in the directors' network.
# lab: --cluster none --packages bird:bird2,nft:nftables -- five firewalls, with recovery from each
. "$(dirname "$0")/../../lib.sh"
DIRECTORS="d1 d2"
. "$(dirname "$0")/../../lib/bgp.sh"

firewall() { on d2 nft "add table inet fw; add chain inet fw input { type filter hook input priority 0; }; flush chain inet fw input; add rule inet fw input $1"; }

bgp_network ipv6
bgp_cluster d1 d2
{ bgp_group anycast 10.0.0.100 && bgp_service http 'port = 80'; } >"$SCRATCH/lan.toml"
expect "plan warns of the LAN" wait_until 5 eval 'on d1 lvs-agent plan "$SCRATCH/lan.toml" 2>&1 | grep -q "cannot reach 10.0.0.100"'
apply < <(
  bgp_group anycast "$VIP" "$V6"
  bgp_service http "addresses = [\"$VIP\"]" 'port = 80'
  bgp_service udp4 "addresses = [\"$VIP\"]" 'protocol = "udp"' 'port = 80' 'one_packet = true'
  PREFIX=2001:db8::2 bgp_service udp6 "addresses = [\"$V6\"]" 'protocol = "udp"' 'port = 80' 'one_packet = true'
)
expect_routes "both announce" 20 "d1 d2"
all_fit
sleep 2
is_idle() { [ "$(on d2 ipvsadm -Ln | awk '$1 == "->" { n += $5 } END { print n }')" = 0 ]; }
expect "probes leave no active connection" wait_until 2 is_idle

for family in 4 6; do
  echo "== d2 drops UDP over IPv$family"
  firewall "meta nfproto ipv$family udp dport 80 drop"
  expect_routes "it gets no traffic" 5 d1
  expect "the service is named" fitness_is d2 "d2 300 service udp$family fails through this director"
  on d2 nft delete table inet fw
  expect_routes "it returns" 10 "d1 d2"
done

echo "== d2 admits only its uplink, and no client sends"
firewall 'iifname != { lo, eth0 } drop'
sleep 6
expect "d2 is not degraded" fitness_is r1 ""
expect "status mentions the probes" has_condition "bgp_probes_blocked d2"
expect "health is OK" show_output on d1 lvs-agent health

echo "== d2 admits only clients to the service"
load 20
firewall 'ip saddr 10.0.0.0/24 tcp dport 80 drop'
sleep 7
expect "d2 is not degraded" fitness_is r1 ""
expect_routes "both announce" 0 "d1 d2"
unharmed "a firewall for clients"
