#!/bin/bash
# A VRRP pair without services: link-local gateways, routes that the kernel completes, preemption by
# director, tracks in `status`, and another program's IPVS service on the VIP.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"

BOARD=/run/vrrp-router
mkdir -p $BOARD && chmod 755 $BOARD
cat >"$SCRATCH/cluster.toml" <<END
[[vip]]
name = "web"
addresses = ["$VIP"]
interface = "eth0"
vrrp = { vrid = 51, interval = "200ms", priorities = { d1 = 110, d2 = 100 }, preempt = { d1 = false } }
route = [{ to = "10.8.0.0/16", via = "10.1.0.9", interface = false, source = false }]

[[vip]]
name = "gateway"
addresses = ["fe80::1/64", "2001:db8::1/64"]
interface = "eth0"
vrrp = { vrid = 52, interval = "200ms", priorities = { d1 = 110, d2 = 100 } }

[[vip]]
name = "virtual"
addresses = ["fe80::2"]
interface = "eth0"
vrrp = { vrid = 53, interval = "200ms", priorities = { d1 = 110, d2 = 100 }, virtual_mac = true }
END
has() { on "$1" ip -o addr show dev "$2" | grep -q " $3/"; }
pings() { on c ping -c 1 -W 1 "$1%eth0" >/dev/null; }
route_of() { on "$1" ip route get 10.8.0.1 2>/dev/null | grep -o 'dev eth1 src [^ ]*'; }
has_route() { route_of "$1" >/dev/null; }
track_is() { on r1 lvs-agent status | grep -qE "^ +proxy +$1 +$2 +-20$"; }
sysctls() { on d1 sysctl -n net.ipv4.vs.{expire_nodest_conn,conn_reuse_mode}; }

enable_v6 c
for host in d1 d2; do
  enable_v6 $host
  on $host sysctl -qw net.ipv6.conf.all.forwarding=1
  on $host sh -c "ip link add eth1 link eth0 type macvlan mode bridge && ip link set eth1 up && ip addr add 10.1.0.1${host#d}/24 dev eth1
    ip link add docker0 type dummy && sysctl -qw net.ipv6.conf.docker0.disable_ipv6=0 && ip addr add fe80::1/64 dev docker0"
  on $host ipvsadm -A -t "$VIP:80" -s rr
  setting $host '[[track]]' 'name = "proxy"' 'type = "file"' "path = \"$BOARD/$host\"" 'expects = "absent"' 'weight = -20' 'interval = "200ms"'
done
before=$(sysctls)
form-cluster --hosts d1,d2,r1 "$SCRATCH/cluster.toml" || give_up "no cluster"
wait_until 10 held || give_up "no MASTER"
holds d1 || on d1 lvs-agent switchover web >/dev/null
wait_until 10 holds d1 || give_up "d1 does not become MASTER"
expect "d1 has the gateway" wait_until 15 has d1 eth0 fe80::1
expect "the gateway answers" wait_until 5 pings fe80::1
expect "so does the one with a virtual MAC" wait_until 5 pings fe80::2
expect_eq "the route of the MASTER" "$(route_of d1)" "dev eth1 src 10.1.0.11"
expect "status shows a passing track" track_is d2 passing
expect_eq problems "$(problems d1)" ""
for command in doctor status health verify; do
  expect_eq "the advice of $command about IPVS" "$(ask d1 $command 2>&1 | grep -iE 'ip_?vs')" ""
done

touch $BOARD/d1
expect "d2 preempts, although d1 would not" wait_until 15 holds d2
expect "status shows the failing track" wait_until 5 track_is d1 failing
expect "the gateway moves" wait_until 15 has d2 eth0 fe80::1
expect "and answers" wait_until 5 pings fe80::1
expect "as a router" grep -q router <<<"$(on c ip -6 neigh show fe80::1 dev eth0)"
expect "so does the one with a virtual MAC" wait_until 5 pings fe80::2
expect_eq "the route of the new MASTER" "$(route_of d2)" "dev eth1 src 10.1.0.12"
expect "the BACKUP has no route" wait_until 2 not has_route d1
expect "and no gateway" not has d1 eth0 fe80::1

rm $BOARD/d1
expect "the gateway returns" wait_until 15 has d1 eth0 fe80::1
sleep 1
expect "d1 does not preempt the other group" holds d2
expect "the same link-local address stays on another interface" both has docker0 fe80::1
expect_eq "the other program's service" "$(on d1 ipvsadm -Sn)" "-A -t $VIP:80 -s rr"
expect_eq "the sysctls of IPVS" "$(sysctls)" "$before"
