#!/bin/bash
# Two VIP groups on different directors share a NAT server's port. Open connections survive moves
# and a failover, also when the server speaks first, and no verdict changes.
# lab: --both-kernels --packages socat:socat,nft:nftables
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/nat.sh"

for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
# Ports 8001 and 8002 push a line when the scenario releases a lock. Only 8001 is in both groups.
exec 8>"$SCRATCH/lock"
for host in r1 r2 r3; do for port in 8001 8002; do
  on $host socat TCP6-LISTEN:$port,fork,reuseaddr "SYSTEM:read -r _; flock -s $SCRATCH/lock echo pushed; read -r _" >/dev/null 2>&1 &
done; done
# file [LINE…]: more keys of the group web.
file() {
  nat_group web 100 "$@" && nat_group www 101
  INTERVAL=500ms nat_service a web 'port = [80, 8001, 8002]' && nat_service b www 'port = [80, 8001]'
}
place() { [ "$(holder "10.0.0.$2")" = "$3" ] || show_output on "$3" lvs-agent switchover "$1" --to "$3" --wait; }
apart() { wait_until 20 place web 100 d1 && wait_until 20 place www 101 d2 && sleep 1; }

# idle_connections: 18, through each group, family and server. pushed NAME: all get the server's
# line.
idle_connections() {
  local family target n
  flock 8 && IDLE=() && : >"$SCRATCH/pushed"
  for family in 4 6; do for target in 100/8001 101/8001 100/8002; do for n in 1 2 3; do
    on c bash -c 'exec 3<>"/dev/tcp/$0" && echo hello >&3 && read -r -t 25 line <&3 && echo "$line"' \
      "$(address_in $family "${target%/*}")/${target#*/}" >>"$SCRATCH/pushed" &
    IDLE+=($!)
  done; done; done
  sleep 3
}
pushed() {
  local begun ended
  now_ms begun && flock -u 8 && wait "${IDLE[@]}"
  now_ms ended
  expect_eq "$1: idle connections on which the server's line arrived" "$(grep -c pushed "$SCRATCH/pushed")" 18
  expect_le "$1: the longest wait for it (ms)" $((ended - begun)) 1000
}
requests_begin() {
  local family vip
  for family in 4 6; do for vip in 100 101; do start "v$family-$vip" on c probe http "http://$(at $family $vip)/" --every 40 --for 60; done; done
}
requests_end() {
  local name
  for name in v{4,6}-10{0,1}; do
    end "$name" && collect "$name"
    expect_eq "$1: failed requests to $name" "$(value failed "$LINE")" 0
  done
}

file >"$SCRATCH/lease.toml"
nat_applied "$SCRATCH/lease.toml" && apart || give_up "the groups are not on two directors"
requests_begin
idle_connections
stop-agent r1 && start-agent r1 && sleep 2
expect "www joins web" place www 101 d1
expect "web leaves www" place web 100 d2
pushed "restart and moves"
expect "both move back" apart
requests_end "restart and moves"

# failover NAME: d1 loses its power while it holds web.
failover() {
  local seen
  idle_connections
  seen=$(ask d2 events | wc -l)
  power-off d1
  expect "$1: d2 takes web" wait_until 6 holds d2
  sleep 0.5
  pushed "$1"
  sleep 2
  expect_eq "$1: events about servers" "$(ask d2 events | tail -n +$((seen + 1)) | grep -cE 'r[123]-v[46]')" 0
  for family in 4 6; do for vip in 100 101; do
    expect_eq "$1: failed requests to $(at $family $vip)" "$(failures c "http://$(at $family $vip)/")" 0
  done; done
}
failover lease

# VRRP takes seconds to fail over, which is longer than the checks need to fail.
power-on d1 && add_v6_address d1
wait_until 30 all_in d2 || give_up "d1 is not back"
file '[vip.vrrp]' 'vrid = 51' 'excluded = ["2001:db8::100"]' >"$SCRATCH/vrrp.toml"
nat_applied "$SCRATCH/vrrp.toml" && sleep 5 && apart || give_up "no virtual router on d1"
failover vrrp
