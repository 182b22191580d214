#!/bin/bash
# The clients of a floating address get no response, for a reason that the agent's reading of
# nftables cannot find. `health` warns, but not of strangers, SSH bans or a port that was given up.
# lab: --cluster none --real-servers 1 --packages nft:nftables,iptables-legacy:iptables
. "$(dirname "$0")/../lib.sh"
. "$(dirname "$0")/../lib/pair.sh"

both own_web && both setting "$(guide_track)"
form_pair < <(guide_file)
active=$(holder) standby=$(other "$active") POLL=1

is_warned() { problem "$1" "VIP web has lost its clients on $VIP:$2: their packets arrive at $1"; }
stays_ok() { not wait_until 25 not is_ok "$active"; }
clients() { start clients on c probe http "http://$VIP:$1/" --every 200 --timeout 500 --for 300; }
# legacy HOST -A|-D SOURCE PORT
legacy() { on "$1" iptables-legacy "$2" INPUT -s "$3" -p tcp --dport "$4" -j DROP; }

echo "== Strangers try a port that has never served anybody"
legacy "$active" -A 10.0.0.10 80
clients 80
expect "health is OK" stays_ok

echo "== iptables-legacy shuts out the port's client, but not a check on the holder"
start local on "$active" probe http "http://$VIP/" --every 2000 --for 60
legacy "$active" -D 10.0.0.10 80
sleep 8
legacy "$active" -A 10.0.0.10 80
expect "a warning names the port" wait_until 25 is_warned "$active" 80
legacy "$active" -D 10.0.0.10 80
expect "it ends with the repair" wait_until 6 both is_ok
end local

echo "== It does so on the standby, which then takes over"
legacy "$standby" -A 10.0.0.10 80
on "$active" lvs-agent switchover web --wait >/dev/null
active=$standby
expect "a warning names the new holder" wait_until 25 is_warned "$active" 80
legacy "$active" -D 10.0.0.10 80
expect "it ends with the repair" wait_until 6 both is_ok
end clients

echo "== The worker restarts during such a block, while an older connection stays open"
start old on c probe tcp "$VIP:7" --every 1000 --for 90
sleep 6
on "$active" iptables-legacy -A INPUT -p tcp --dport 7 --syn -j REJECT
kill -9 "$(agent-pids "$active" | sed -n 's/^worker //p')" || give_up "no worker"
clients 7
expect "a warning names the port" wait_until 30 is_warned "$active" 7
end old clients
expect "it ends when the clients give up" wait_until 20 both is_ok

echo "== A reload of the firewall wipes the DNAT of a container's port"
# As with Docker, a program on the host reserves the published port.
start reserved on "$active" web reserved 8088
on "$active" nft "table inet wall { chain input { type filter hook input priority 0
  ct status dnat accept; tcp dport 8088 reject with tcp reset; }; }"
publish() {
  on "$active" nft "table ip docker { chain in { type nat hook prerouting priority dstnat
    tcp dport 8088 dnat to $(address "$active"):80; }; }"
}
publish
clients 8088
expect "health is OK while the client is served" stays_ok
on "$active" nft delete table ip docker
expect "a warning names the port" wait_until 25 is_warned "$active" 8088
publish
expect "it ends with the repair" wait_until 6 both is_ok

echo "== The container is removed, and its client keeps trying"
on "$active" nft delete table ip docker
end reserved
expect "health is OK" stays_ok
end clients

echo "== The only client of the SSH port is banned"
for host in d1 d2; do start ssh-$host on $host web $host 22; done
clients 22
sleep 10
legacy "$active" -A 10.0.0.10 22
expect "health is OK" stays_ok
end clients ssh-d1 ssh-d2
