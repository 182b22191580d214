#!/bin/bash
# `health`, `status`, `explain`, the page and the metrics give a service the same rating, from lost
# protection to the loss of every director. An outage has one condition that pages.
# lab: --cluster none -- it waits out several grace periods
. "$(dirname "$0")/../../lib.sh"

BOARD=/run/one-rating
mkdir -p $BOARD && chmod 755 $BOARD
setting r1 '[http]' 'listen = "127.0.0.1:7480"'
ip link add br1 type bridge stp_state 0 forward_delay 0 mcast_snooping 0 && ip link set br1 up
# A VRRP master needs some host that responds on its network.
ip address add 192.0.2.1/24 dev br1
for host in d1 d2; do
  ip link add "$host-1" type veth peer name public netns "$host" && ip link set "$host-1" master br1 up
  ip -n "$host" link set public up && ip -n "$host" address add "192.0.2.1${host#d}/24" dev public
  setting $host '[interfaces]' 'front = "public"'
done
setting d2 '[[track]]' 'name = "proxy"' 'type = "file"' "path = \"$BOARD/dead\"" 'expects = "absent"' \
  'weight = 2' 'vips = ["side"]' 'interval = "200ms"'
{
  cat "$(dirname "$0")/../../cluster.toml"
  printf '%s\n' '' '[[vip]]' 'name = "side"' 'addresses = ["192.0.2.100"]' 'interface = "front"' \
    'vrrp = { vrid = 51, interval = "200ms", priorities = { d1 = 200 } }'
} >"$SCRATCH/cluster.toml"
form-cluster "$SCRATCH/cluster.toml" >/dev/null || give_up "no cluster"

views() {
  on r1 lvs-agent health --service http --json | jq -r .health
  on r1 lvs-agent status http --json | jq -r .health
  on r1 lvs-agent explain http --json | jq -r '.[0].explanation.health'
  on r1 curl -s 'http://127.0.0.1:7480/data/overview?services=1' | jq -r '.services.items[0].tone'
  on r1 curl -s http://127.0.0.1:7480/metrics |
    awk '/^lvs_service_rating/ { split("ok warning critical", name); print name[$2 + 1] }'
}
all_say() { [ "$(views | xargs)" = "$1 $1 $1 $1 $1" ]; }
uncovered() { status r1 '[.conditions[] | select(.severity != "info" and .covered_by == null) | .code] | join(" ")'; }
is_reported() { [ "$(uncovered)" = "$1" ]; }
# reports SECONDS CODES: waits until only these conditions are uncovered.
reports() { wait_until "$1" is_reported "$2" || { on r1 lvs-agent health --json && false; }; }
POLL=0.5

expect "a healthy service is ok" wait_until 20 all_say ok
expect "and nothing is reported" reports 10 ""
expect_eq "the interface in force" "$(status r1 '.vips[] | select(.name == "side") | .interface')" public

touch $BOARD/dead
expect "a track with a positive weight is reported" reports 5 track_failing
expect "as a warning" wait_until 3 all_say warning
rm $BOARD/dead

on d2 ip link set public arp off
expect "a standby without ARP is reported" reports 8 interface_unusable
on d2 ip link set public arp on
on d2 ip address flush dev public
expect "a standby without an address is reported" reports 12 standby_unable
on d2 ip address add 198.51.100.12/24 dev public
expect "a standby in another network is reported" reports 20 vip_outside_subnet
on d2 ip address add 192.0.2.12/24 dev public

for server in r1 r2 r3; do crash-web $server; done
expect "a dead pool is critical" wait_until 10 all_say critical
expect "and pages once" reports 10 service_down
for server in r1 r2 r3; do start-web $server; done
expect "the service recovers" wait_until 20 all_say ok

power-off d1 && power-off d2
expect "dead directors page once" reports 20 directors_down
expect "the service is critical" wait_until 3 all_say critical
on r1 lvs-agent health >"$SCRATCH/line"
expect "the headline names the effect, then the cause" \
  grep -q '^CRITICAL: VIPs side and web are down: d1 and d2 are unreachable' "$SCRATCH/line"
expect_eq "the leader" "$(status r1 .cluster.leader)" null
