#!/bin/bash
# A non-member that also has the VIP is named in status and in the holder's log within seconds, and
# cleared when it leaves. Clients then find the holder at once. The same holds for IPv6, and `plan`
# warns about a new VIP that is already in use.
. "$(dirname "$0")/../../lib.sh"

expect "the cluster serves at first" wait_until 20 serves
director=$(holder)
MAC=02:00:0a:00:00:42 V6=2001:db8::100
for host in d1 d2 r1 r2 r3; do add_v6_address $host; done
(cat "$LVS_LAB_CLUSTER" && printf '\n[[vip]]\nname = "six"\naddresses = ["%s"]\ninterface = "eth0"\n' $V6) >"$SCRATCH/six.toml"
expect "an IPv6 VIP is applied too" show_output on d1 lvs-agent apply "$SCRATCH/six.toml"
answered="$VIP of VIP group web, active on $director, is also answered by $MAC, which is not a cluster member .seen by "
# names HOST: true if its status names the non-member's MAC and the node that saw it.
names() { problem "$1" "${answered}[a-z0-9]+"; }
all_name() { local host && for host in d1 d2 r1 r2 r3; do names $host || return; done; }
names_v6() { problem "$1" "$V6 of VIP group six, active on d[12], is also answered by $MAC, which is not a cluster member .seen by [a-z0-9]+"; }
none_names() { local host && for host in d1 d2 r1 r2 r3; do not names $host || return; done; }
# True if the client's ARP entry for the VIP has this MAC.
knows_mac() { on c ip neigh show "$VIP" | grep -qF "$1"; }
sleep 3
expect "no conflict is reported while only the holder answers" none_names
expect_eq "problems of the IPv6 VIP" "$(status r1 '.problems[]' | grep -F $V6)" ""

mark
ip netns add stranger
ip link add stranger-0 type veth peer name eth0 address $MAC netns stranger && ip link set stranger-0 master br0 up
ip -n stranger addr add 10.0.0.66/24 dev eth0 && ip -n stranger addr add "$VIP/32" dev eth0 && ip -n stranger link set eth0 up
wait_until 30 names d1
expect_le named_after_ms "$WAITED" 13000
expect "every node's status names it" wait_until 3 all_name
expect "the holder's log names it" wait_until 1 logged "a non-member answers for the VIP.*$MAC" "$director"
expect "the holder has the VIP announced again" wait_until 1 logged "re-announcing VIPs that neighbours resolve to another machine" "$director"
sleep 20
times=$(tail -n +$((MARK[$LVS_LAB_LOG/$director.agent.log] + 1)) "$LVS_LAB_LOG/$director.agent.log" | grep -c "re-announcing VIPs")
expect_le announced_again "$times" 6
expect "it is still named" all_name
expect "the VIP has not moved" holds "$director"

# The non-member also takes the IPv6 VIP, and an address that is about to become a VIP.
ip netns exec stranger sysctl -qw net.ipv6.conf.eth0.disable_ipv6=0
ip -n stranger addr add $V6/128 dev eth0 nodad && ip -n stranger addr add 2001:db8::66/128 dev eth0 nodad
wait_until 30 names_v6 r1
expect_le named_v6_after_ms "$WAITED" 13000
(cat "$SCRATCH/six.toml" && printf '[[vip]]\nname = "new"\naddresses = ["2001:db8::66-2001:db8::67", "2001:db8:1::1"]\ninterface = "eth0"\n') >"$SCRATCH/new.toml"
expect "there is a plan for new VIPs" show_output on d1 lvs-agent plan "$SCRATCH/new.toml"
warned() { grep -qE "warning: vip new: $1" "$SCRATCH/last-output"; }
expect "it warns of the one that is in use" warned "2001:db8::66 is in use: $MAC answers for it by neighbour discovery on eth0 of d1;"
expect "and of the one that is in no network of its interface" warned "2001:db8:1::1 is outside the networks of eth0 on d[12] .2001:db8::/64.,"
expect_eq "warnings about new VIPs" "$(grep -c "warning: vip new: " "$SCRATCH/last-output")" 2

# The client has the wrong MAC cached when the non-member leaves.
on c ip neigh replace "$VIP" lladdr $MAC nud reachable dev eth0
ip link del stranger-0
wait_until 20 none_names
expect_le gone_after_ms "$WAITED" 6000
expect "nor is it named for the IPv6 VIP" wait_until 6 not names_v6 r1
expect "the log reports that all agree again" wait_until 1 logged "neighbours resolve the VIP correctly again" "$director"
expect "the client has the holder's MAC" wait_until 1 knows_mac "$(on "$director" cat /sys/class/net/eth0/address)"
