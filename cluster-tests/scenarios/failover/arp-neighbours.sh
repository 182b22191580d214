#!/bin/bash
# A pair's survivor takes over at once and within the ARP limit, although it knows no living host.
# A router with proxy ARP is not taken for a holder. `plan` reports the VIPs that the limit keeps it
# from probing.
# lab: --cluster none --real-servers 1 -- it waits for seven failovers
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/arp.sh"

group() { printf '[[vip]]\nname = "%s"\naddresses = ["%s"]\ninterface = "eth0"\n' "$1" "$2"; }
by_vrrp() { group web "$VIP" && printf '[vip.vrrp]\nvrid = 51\ninterval = "100ms"\npriorities = { d1 = 150, d2 = 100 }\n'; }
can_fail_over() { [ "$(status "$1" 'all(.vips[]; .could_hold | length == 1)')" = true ]; }
is_ready() { can_fail_over "$1" && holds d1; }
settle() { POLL=0.5 wait_until 60 both is_ready && sleep 2 || give_up "no standby"; }
plan_says() { { by_vrrp && group more "$1"; } | on d2 lvs-agent plan - >"$SCRATCH/plan" 2>&1; grep "$2" "$SCRATCH/plan"; }
# fail_over NAME MILLISECONDS: d1 loses power, and returns after d2 has taken over.
fail_over() {
  settle
  on d2 ip neigh flush all
  power-off d1
  expect "$1: d2 takes over" wait_until 4 holds d2
  expect_le "$1_ms" "$WAITED" "$2"
  mark
  if [[ $1 == searching_* ]]; then sleep 2; else within_limit "$1"; fi
  expect "$1: it keeps the VIP" not logged "VIP released" d2
  power-on d1
}
# A standby that no majority has answered yet would wait as after a boot.
take_turns() {
  local host
  POLL=0.5 wait_until 60 both can_fail_over
  for host in d2 d1; do on $host lvs-agent switchover web --to $host --wait; done
}
proxy_arp() { on c sysctl -qw net.ipv4.ip_forward=1 net.ipv4.neigh.eth0.proxy_delay=0 net.ipv4.conf.eth0.proxy_arp_pvlan="$1"; }

capture_arp
by_vrrp >"$SCRATCH/cluster.toml"
form-cluster --hosts d1,d2 "$SCRATCH/cluster.toml" || give_up "no cluster"
# The only other host is far from the directors' addresses.
cut r1
on c ip -4 address flush dev eth0
on c ip address add 10.0.0.250/24 dev eth0
fail_over lone_vrrp 1000
on d2 sysctl -qw net.ipv6.conf.eth0.disable_ipv6=1
fail_over lone_without_ipv6 1000
enable_v6 d2
settle

proxy_arp 1
expect "the router answers for absent hosts" on d1 arping -q -c 1 -w 1 -I eth0 10.0.0.77
expect "plan does not take it for an owner" not plan_says 10.0.0.101 "is in use\|not probed"
expect "it advises the pair against a lease" plan_says 10.0.0.101 "vip more: with two nodes"
fail_over proxied_vrrp 500
settle
# Without the failover wait, the bounds below show what the search for a host costs.
{ group web "$VIP" && echo 'failover_wait = "0s"'; } | on d1 lvs-agent apply - || give_up "no lease"
take_turns
fail_over proxied_fallback 1500
proxy_arp 0
take_turns
fail_over lone_fallback 1500
end frames

# Only a search finds the other host, and the default limit gives way to it. It reaches the end of
# the network in the eleventh round of requests.
on c sysctl -qw net.ipv6.conf.eth0.disable_ipv6=1
take_turns
fail_over searching_fallback $((1500 + 11 * 75))
POLL=0.5 wait_until 30 on d2 lvs-agent apply "$SCRATCH/cluster.toml" || give_up "no VRRP"
fail_over searching_vrrp 1000
settle
expect "plan probes many new VIPs by default" plan_says 10.0.0.231-10.0.0.250 "10.0.0.250 is in use"
for host in d1 d2; do
  on $host sed -i '1i arp_limit = 15' /etc/lvs-agent/agent.toml
  expect "$host reloads" show_output on $host lvs-agent reload
done
expect "plan reports the VIPs that it skips" plan_says 10.0.0.110-10.0.0.129 "not probed"
