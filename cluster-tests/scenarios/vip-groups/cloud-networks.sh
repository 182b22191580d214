#!/bin/bash
# A network that answers ARP for every machine raises no address conflict, and one that answers only for
# the VIP does. `status` and `doctor` name a VRRP interface that does not lead to the peers.
# lab: --cluster none --real-servers 1 --packages /usr/bin/python3:python3
. "$(dirname "$0")/../../lib.sh"

group() { # INTERFACE
  printf '%s\n' '[[vip]]' 'name = "web"' "addresses = [\"$VIP\"]" "interface = \"$1\"" \
    'vrrp = { vrid = 51, priorities = { d1 = 120, d2 = 100 }, peers = ["10.0.0.11", "10.0.0.12"] }' >"$SCRATCH/cluster.toml"
}
for host in d1 d2; do on $host sed -i '/^interface/d' /etc/lvs-agent/agent.toml; done
group eth0
form-cluster --hosts d1,d2 "$SCRATCH/cluster.toml" && wait_until 20 holds d1 || give_up "no cluster"
has() { status "$1" '.conditions[].code' | grep -qx "$2"; }

# The client answers for these addresses in the place of d1. The directors keep each other's MACs.
answer_for() {
  start network on c /usr/bin/python3 -I -S "$(dirname "$0")/../../lib/arp-replies.py" 02:00:00:00:00:99 "$@"
  on d1 nft "add table arp network; add chain arp network in { type filter hook input priority 0; }
    add rule arp network in arp operation request arp daddr ip { $(IFS=, && echo "$*") } drop"
}
on d2 ip neighbour replace 10.0.0.11 lladdr "$(on d1 cat /sys/class/net/eth0/address)" dev eth0 nud permanent

echo "== Another machine answers for the VIP"
answer_for "$VIP"
POLL=1 expect "that is a conflict" wait_until 30 has d2 vip_address_conflict
end network

echo "== The network answers for everyone"
answer_for "$VIP" 10.0.0.11
sleep 30
expect "that is no conflict" on d2 lvs-agent health
expect "verify finds nothing" on d2 lvs-agent verify
end network
on d1 nft delete table arp network

echo "== The peers are behind another interface"
for n in 1 2; do on d$n sh -ec "ip link add public type dummy; ip address add 198.51.100.$n/32 dev public; ip link set public up"; done
group public
on d1 lvs-agent apply "$SCRATCH/cluster.toml" >/dev/null 2>&1 || give_up "the file is refused"
named='VRRP uses public, but .* 10.0.0.11, is on eth0'
POLL=1 expect "status names the interface" wait_until 10 problem d1 "$named"
expect "and so does doctor" grep -q "$named" <<<"$(on d1 lvs-agent doctor)"
