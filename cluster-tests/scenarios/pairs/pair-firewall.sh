#!/bin/bash
# A firewall drops a port that a program serves on a floating address. `health` warns of the standby
# and of the holder, and stays OK beside rules that admit the clients in another way.
# lab: --cluster none --real-servers 1 --packages nft:nftables
. "$(dirname "$0")/../lib.sh"
. "$(dirname "$0")/../lib/pair.sh"

both own_web && both setting "$(guide_track)"
form_pair < <(guide_file)
active=$(holder) standby=$(other "$active") POLL=1

# wall HOST [RULES]: trusts the nodes, and drops by default.
wall() {
  on "$1" nft "add table inet wall; delete table inet wall; table inet wall { chain input {
    type filter hook input priority 0; policy drop; iif lo accept; ct state established,related accept
    ct status dnat accept; ip saddr 10.0.0.11-10.0.0.21 accept; ${2:-} }; }"
}
is_foreseen() { problem "$active" "would fail after a failover to $standby: chain .inet wall input. drops TCP port 80"; }
is_shut_out() { problem "$1" "VIP web fails for its recent clients: chain .inet wall input. on $1 drops TCP port 80"; }
stays_ok() { sleep 20 && both is_ok; }
clients() { start clients on c probe http "http://$VIP:$1/" --every 200 --timeout 500 --for 300; }

echo "== Strangers try a port that has never served anybody"
both wall
clients 80
expect "health is OK" stays_ok

echo "== A client uses that port through another interface, which the holder trusts"
on "$active" sh -c "ip link add vpn type gre local 10.0.0.1${active#d} remote 10.0.0.21; ip address add 10.9.0.1/24 dev vpn; ip link set vpn up"
on r1 sh -c "ip link add vpn type gre local 10.0.0.21 remote 10.0.0.1${active#d}; ip address add 10.9.0.2/24 dev vpn; ip link set vpn up"
on r1 ip route add "$VIP" dev vpn
wall "$active" 'iifname vpn accept;'
start tunnelled on r1 probe tcp "$VIP:80" --every 500 --for 25
expect "health is OK" stays_ok
collect tunnelled
expect_eq "its connection" "$(value end "$LINE")" alive

echo "== The port is opened on the holder alone"
wall "$active" 'tcp dport 80 accept;'
expect "a warning names the standby's firewall" wait_until 20 is_foreseen
on "$active" lvs-agent switchover web --wait --force >/dev/null
expect "the client fails after a move" not serves_client
expect "a warning names the new holder's firewall" wait_until 20 is_shut_out "$standby"
wall "$standby" 'ip saddr 10.0.0.0/24 accept;'
expect "it ends once the clients' network is trusted" wait_until 12 both is_ok

echo "== Both firewalls lose the port"
sleep 6
both wall
expect "a warning names the holder's firewall" wait_until 20 is_shut_out "$standby"
end clients

echo "== Both redirect another port to it"
for host in d1 d2; do
  on $host nft 'table ip ports { chain in { type nat hook prerouting priority dstnat; tcp dport 8081 redirect to :80; }; }'
done
clients 8081
expect "the client is served" on c curl -sf -m 2 -o /dev/null "http://$VIP:8081/"
expect "health is OK" stays_ok
end clients
