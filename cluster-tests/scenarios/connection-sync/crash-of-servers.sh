#!/bin/bash
# Five directors are the real servers too. Connections to the others, and persistence, survive two
# power losses of the active one, and one after a switchover.
# lab: --cluster none --packages nft:nftables
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"
. "$(dirname "$0")/../../lib/sync.sh"

MACHINES=(d1 d2 r1 r2 r3)
for host in "${MACHINES[@]}"; do on "$host" sed -i 's/^roles = .*/roles = ["director", "real-server"]/' /etc/lvs-agent/agent.toml; done
for host in d1 d2; do start web-$host on $host web $host 80 7 && disown; done
{
  group "$VIP" 10.0.0.101 && echo 'prefer = ["d1", "d2", "r1", "r2", "r3"]'
  for method in dr:80 nat:7; do
    service "${method%:*}" "addresses = [\"$VIP\"]" "port = ${method#*:}" "forward = \"${method%:*}\"" 'check = { type = "tcp" }'
    for host in "${MACHINES[@]}"; do server "$host"; done
  done
  service sticky "addresses = [\"$VIP\"]" 'port = 8080' 'forward = "nat"' 'source_nat = true' 'check = { type = "tcp" }' 'persistence = { timeout = "5m" }'
  for host in r2 r3; do server "$host" 'port = 80'; done
} | sed '/^prefer/a failover_wait = "0s"' >"$SCRATCH/cluster.toml"
sed '/^\[\[service\]\]/,$d' "$SCRATCH/cluster.toml" >"$SCRATCH/vips.toml"
form-cluster "$SCRATCH/vips.toml" || give_up "no cluster"
show_output on d1 lvs-agent apply --wait "$SCRATCH/cluster.toml" >/dev/null && sleep 3 || give_up "the services are refused"
for host in "${MACHINES[@]}"; do expect "$host relays" wait_until 5 relays "$host"; done
# The first client gets the server that a new table would not choose.
on c ip addr add 10.0.0.201/24 dev eth0 && on c curl -s --interface 10.0.0.201 "http://$VIP:8080/"
server=$(on c curl -s "http://$VIP:8080/")

# crash NAME CMD…: opens idle connections, runs CMD, and cuts the holder's power.
crash() {
  local active port own=()
  for port in 80 7; do start "open-$port" on c probe tcp "$VIP:$port" --connections 20 --every 10000 --for 19; done
  sleep 1 && "${@:2}" && sleep 3.5
  active=$(holder)
  for port in 80 7; do own[port]=$(on "$active" ipvsadm -Lnc | grep -c "ESTABLISHED 10.0.0.10:.* $VIP:$port  *$(address "$active"):"); done
  power-off "$active"
  expect "$1: another director takes over" wait_until 10 held
  for port in 80 7; do
    collect "open-$port"
    expect_eq "$1: connections to port $port of the others that are alive" "$(value alive "$LINE")" $((20 - own[port]))
  done
  expect_eq "$1: the persistent client's server" "$(on c curl -s -m 2 "http://$VIP:8080/")" "$server"
}
crash "a power loss" true
from=$(holder)
crash "after a switchover" show_output on r3 lvs-agent switchover web --to r1
expect "the former holder has the VIP again" holds "$from"
