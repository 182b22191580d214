#!/bin/bash
# Without sync, a holder that is back within 3 s loses no connection of a service: with a lease and
# with VRRP preemption, for IPv4 and IPv6, and also if the directors are the servers.
# lab: --cluster none --real-servers 1 --both-kernels --packages nft:nftables -- six faults, each with TCP's retransmissions
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/absence.sh"
. "$(dirname "$0")/../../lib/pair.sh"

service() { # GROUP SERVER…
  local host
  printf '[[service]]\nname = "%s"\nvip = "%s"\nport = 80\nscheduler = "rr"\ncheck = { type = "tcp" }\n' "$1" "$1"
  for host in "${@:2}"; do
    printf '[[service.server]]\nname = "%s"\naddress = "%s"\n' "$host" "$(address "$host")"
    printf '[[service.server]]\nname = "%s-v6"\nnode = "%s"\naddress = "2001:db8::%s"\n' "$host" "$host" "$(address "$host" | sed 's/.*[.]//')"
  done
}
for host in c d1 d2 r1; do add_v6_address $host; done
for host in d1 d2; do set_roles $host 'director", "real-server' && own_web $host; done
{ dual_group web 100 && dual_group own 101 && dual_group vrrp 102 vrrp && dual_group own-vrrp 103 vrrp; } >"$SCRATCH/groups.toml"
form-cluster "$SCRATCH/groups.toml" || give_up "no cluster"
{ echo 'ipvs.sync = false' && cat "$SCRATCH/groups.toml" && service web r1 && service own d1 d2 && service vrrp r1 && service own-vrrp d1 d2; } |
  show_output on d1 lvs-agent apply - || give_up "the services are refused"

TARGETS=(10.0.0.10{0..3}:80 "[2001:db8::10"{0..3}"]:80")
is_ready() { [ "$(status d1 '[.services[].servers[].state == "in"] | all')" = true ] && sees_all_fit d1 && has_group d1 102 && has_group d1 103; }
connect() { local at && for at in "${TARGETS[@]}"; do start "$1 $at" on c probe tcp "$at" --connections 4 --every 200 --timeout 8000 --for 600; done; }
kept() { # NAME AGE
  local at lost=''
  for at in "${TARGETS[@]}"; do
    end "$2 $at" && collect "$2 $at" >/dev/null
    [ "$(value alive "$LINE")" = 4 ] || { echo "$at: $LINE" && lost+="$at "; }
  done
  expect_eq "$1: services that lost $2 connections" "$lost" ''
}
for fault in 'pause 2.9' 'cut 1.5' 'flap 2.9' 'crash 2' 'cut 0.7' 'cut-gossip-longer 0.7'; do
  POLL=1 wait_until 60 is_ready || give_up "d1 is not ready: $(problems d1)"
  bring d1 web 100 && bring d1 own 101
  sleep 1 && connect old && sleep 0.5
  mark
  start fault absent d1 $fault
  sleep 0.55
  connect new
  wait "${PIDS[fault]}"
  expect "$fault: d2 has taken over" has_group d2 100
  sleep 8
  kept "$fault" old && kept "$fault" new
  expect "$fault: d2 reports no dead service" not logged service_down d2
  expect "$fault: every copy succeeds" not logged "could not copy" d1 d2
done

# A client sends to a serving standby, as in the moment of a takeover.
bring d2 own 101
start early on c probe tcp 10.0.0.101:80 --connections 4 --every 50 --timeout 3000 --for 3
sleep 0.5 && on c ip neigh replace 10.0.0.101 dev eth0 lladdr "$(on d1 cat /sys/class/net/eth0/address)"
sleep 0.3 && on d1 nft list ruleset >"$SCRATCH/saved.nft"
on c ip neigh del 10.0.0.101 dev eth0
collect early
expect_eq "connections that reached the standby" "$(value alive "$LINE")" 4
expect "its saved ruleset is valid" on c nft -c -f "$SCRATCH/saved.nft"

start lost on c probe tcp "$VIP:80" --every 50 --for 7
sleep 0.5 && power-off d2
collect lost
expect_eq "a connection after a power loss" "$(value end "$LINE")" reset
