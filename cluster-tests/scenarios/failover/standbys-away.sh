#!/bin/bash
# The active director keeps a leased and a VRRP address, with their connections, while the two others
# pause or reboot together, and while all three pause. If it alone loses the cluster network, it yields.
# lab: --cluster none --real-servers 1 --packages nft:nftables
. "$(dirname "$0")/../../lib.sh"

set_roles r1 director
cat >"$SCRATCH/cluster.toml" <<END
[[vip]]
name = "leased"
addresses = ["$VIP"]
interface = "eth0"
prefer = ["d1"]
failover_wait = "0s"

[[vip]]
name = "routed"
addresses = ["10.0.0.101"]
interface = "eth0"
vrrp = { vrid = 51, interval = "100ms", priorities = { d1 = 100, d2 = 100, r1 = 100 } }
END
form-cluster --hosts d1,d2,r1 "$SCRATCH/cluster.toml" >/dev/null || give_up "no cluster"
on d2 web d2 80 7 >/dev/null 2>&1 &
is_whole() { [ "$(status d2 '(.cluster.voters | length) == 3 and all(.vips[]; .mode != "fallback" and (.holders + .could_hold | unique | length) == 3)')" = true ]; }
has_both() { [ "$(on d2 ip -o addr show dev eth0 | grep -c ' 10.0.0.10[01]/')" = 2 ]; }
POLL=0.5 wait_until 30 is_whole || give_up "the directors are not ready"
# d2 has neither the first rank nor the highest address, so it would lose a new election.
show_output on d2 lvs-agent maintenance on d1 --wait
show_output on d2 lvs-agent maintenance on r1 --wait
for host in d1 r1; do show_output on d2 lvs-agent maintenance off $host; done
has_both || give_up "d2 does not get the addresses"

# stays TEXT CMD…
stays() {
  POLL=0.5 wait_until 30 is_whole || give_up "the directors are not ready"
  mark
  "${@:2}" || give_up "the lab cannot play this: $1"
  sleep 2
  expect "$1: d2 has both addresses" has_both
  expect_eq "$1: claims of the others" "$(logged "VIP acquired" d1; logged "VIP acquired" r1)" ""
}
reboot_standbys() { stop-agent d1 && stop-agent r1 && power-off d1 && power-off r1 && sleep 3 && power-on d1 && power-on r1; }

start leased on c probe tcp "$VIP:7" --connections 3 --every 500 --for 900 --timeout 8000
start routed on c probe tcp 10.0.0.101:7 --connections 3 --every 500 --for 900 --timeout 8000
start requests on c probe http "http://$VIP/" --every 50 --for 900 --timeout 200
for seconds in 0.25 0.3 1 12; do stays "the others pause for $seconds s" pause_machines $seconds d1 r1; done
stays "the others reboot" reboot_standbys
end requests && collect requests
expect_eq "failed requests" "$(value failed "$LINE")" 0
for seconds in 0.5 2; do stays "all pause for $seconds s" pause_machines $seconds d1 d2 r1; done
for group in leased routed; do
  end $group && collect $group
  expect_eq "$group: living connections" "$(value alive "$LINE")" 3
done

POLL=0.5 wait_until 30 is_whole || give_up "the directors are not ready"
on d2 nft 'add table inet cut; add chain inet cut out { type filter hook output priority 0; udp dport 7401 drop; }'
sleep 0.4
expect_eq "the holder after d2 alone has lost the voters" "$(holder)" d1
