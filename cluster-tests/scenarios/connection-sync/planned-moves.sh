#!/bin/bash
# With `sync = false`, open connections and persistence survive every planned move: by DR, NAT,
# tunnel and mark, for IPv4 and IPv6, with leases and VRRP.
# lab: --both-kernels --packages nft:nftables -- nine moves with up to eight services
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/open.sh"

for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
more_clients
for host in d1 d2; do marks $host 10.0.0.103 7; done
service() { # NAME ADDRESS KEYS
  local n network=10.0.0.
  [[ $2 != *:* ]] || network=2001:db8::
  printf '[[service]]\nname = "%s"\nvip = "web"\naddresses = ["%s"]\nscheduler = "rr"\n%b\ncheck = { type = "tcp", port = 80 }\n' "$@"
  for n in 1 2 3; do printf '[[service.server]]\nname = "r%d"\nnode = "r%d"\naddress = "%s2%d"\n' $n $n $network $n; done
}
file() { # KEYS OF THE GROUP
  printf '[ipvs]\nsync = false\n[[vip]]\nname = "web"\ninterface = "eth0"\naddresses = [%s]\n%b\n' "$(printf '"%s", ' "${@:2}")" "$1"
  service dr "$VIP" 'port = 80'
  service nat 10.0.0.101 'port = 7\nforward = "nat"'
  service gre 10.0.0.102 'port = 80\nforward = "tun"\ntunnel = "gre"'
  service marked 10.0.0.103 'mark = 7\npersistence = { timeout = "5m" }'
  service sticky 10.0.0.104 'port = 80\npersistence = { timeout = "5m" }'
  [ $# -gt 6 ] || return 0
  service dr6 2001:db8::100 'port = 80'
  service nat6 2001:db8::101 'port = 7\nforward = "nat"'
  service tun6 2001:db8::102 'port = 80\nforward = "tun"'
}
all_in() { [ "$(status "$(holder)" '[.services[].servers[].state == "in"] | all')" = true ]; }
applied() { file "$@" | show_output on d1 lvs-agent apply --prune - && wait_until 30 all_in && sleep 2; }
SERVICES=("$VIP:80" 10.0.0.101:7 10.0.0.102:80 10.0.0.103:80)
ALL=("${SERVICES[@]}" "[2001:db8::100]:80" "[2001:db8::101]:7" "[2001:db8::102]:80")
applied '' 10.0.0.10{0..4} 2001:db8::10{0..2} || give_up "the services do not come up"

# moved NAME STALL_MS CMD…: the command moves the group from $from to $to.
moved() {
  from=$(holder) && to=$(other "$from")
  wait_until 30 could_take "$to" || give_up "$to is not ready"
  opened "${ALL[@]}"
  expect "$1 succeeds" eval "${*:3}"
  expect "$1: $to holds the VIP" wait_until 45 holds "$to"
  survived "$1" "$2"
}
sticky() { echo "$(mapping http://10.0.0.104/) $(mapping http://10.0.0.103/)"; }
# Without persistence, round robin would map clients differently in this order.
still_sticky() { CLIENTS="203 207 205" sticky >/dev/null && expect_eq "$1: persistent clients" "$(sticky)" "$first"; }

first=$(sticky)
moved switchover 10 'show_output on d1 lvs-agent switchover web'
expect "the report counts them" grep -qE '[0-9]{2} of [0-9]{2} open connections synced' "$SCRATCH/last-output"
still_sticky switchover
expect_eq "sync daemons afterwards" "$(on d1 ipvsadm -L --daemon; on d2 ipvsadm -L --daemon)" ""

# The former holder's templates are out of date by the time that the group returns.
on "$to" sysctl -qw net.ipv4.vs.expire_quiescent_template=1
show_output on d1 lvs-agent drain r1 && sleep 0.5
expect "r1's clients get other servers" test "$(sticky)" != "$first"
first=$(sticky)
show_output on d1 lvs-agent enable r1 && wait_until 20 all_in
moved maintenance 10 'show_output on d1 lvs-agent maintenance on $from'
still_sticky "back again"
show_output on d1 lvs-agent maintenance off "$from"

wait_until 30 could_take "$from"
start burst on c probe tcp "$VIP:80" --connections 1500 --every 300 --for 4
start nat-burst on c probe tcp 10.0.0.101:7 --connections 1500 --every 300 --for 4
sleep 0.2
show_output on d1 lvs-agent switchover web
for burst in burst nat-burst; do
  collect $burst
  expect_eq "$burst: connections opened during a move that are alive" "$(value alive "$LINE")" 1500
done
moved stop 10 'stop-agent $from'
start-agent "$from"
moved withdraw 10 'show_output on $from lvs-agent withdraw'
expect_eq "tables that withdraw leaves" "$(on "$from" nft list tables | grep handover)" ""
stop-agent "$from" && start-agent "$from" && wait_until 30 could_take "$from"

ALL=("${SERVICES[@]}")
applied '[vip.vrrp]\nvrid = 51\npriorities = { d1 = 200, d2 = 100 }' 10.0.0.10{0..4} || give_up "VRRP does not come up"
wait_until 20 holds d1 && sleep 5
first=$(sticky)
# With VRRP the VIP is unheld for the successor's skew time, 0.6 s here.
moved vrrp-maintenance 1500 'show_output on d1 lvs-agent maintenance on d1'
still_sticky vrrp
# A preemption is not announced, so a connection may have to retransmit once.
opened "${ALL[@]}"
show_output on d1 lvs-agent maintenance off d1
expect "d1 preempts" wait_until 20 holds d1
survived vrrp-preempt 300
moved vrrp-switchover 1500 'show_output on d1 lvs-agent switchover web'

# A failover still resets connections, without a long hang.
start lost on c probe tcp "$VIP:80" --every 50 --for 15
sleep 0.5 && power-off "$(holder)"
collect lost
expect_eq "a connection after a power loss" "$(value end "$LINE")" reset
