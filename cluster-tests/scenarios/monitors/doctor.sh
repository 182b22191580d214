#!/bin/bash
# `doctor` passes a clean machine, finds a blocked or busy port, a dead interface and other programs
# that use IPVS or VRRP, and the commands in its fixes work.
# lab: --cluster none --packages nft:nftables,iptables-nft:iptables,socat:socat,ethtool:ethtool
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"

# found TOPIC FIELD [OPTION…]: prints that field of each problem of the topic on d1.
found() { ask d1 doctor --json "${@:3}" | jq -r ".findings[] | select(.topic == \"$1\" and .severity != \"ok\") | .$2"; }
finds() { found "$1" what "${@:3}" | tee /dev/stderr | grep -qE -- "$2"; }
run_fixes() { found "$1" fix | grep -oE '`(nft|ip) [^`]*`' | tr -d '`' | on d1 sh; }

on d1 rm /etc/lvs-agent/agent.toml
expect "a clean machine passes" show_output on d1 lvs-agent doctor
expect_eq topics "$(on d1 lvs-agent doctor --json | jq -r '[.findings[].topic] | join(" ")')" "kernel modules connection-table interfaces clock firewall ports programs"
for topic in kernel interfaces firewall ports programs; do expect_eq "problems with $topic" "$(found $topic what)" ""; done
expect "the kernel's default table size is too small" finds connection-table "4096 buckets"

on d1 nft 'add table inet filter; add chain inet filter input { type filter hook input priority 0; policy drop; }; add rule inet filter input udp dport 7400-7401 accept'
expect_eq "with a drop policy" "$(found firewall what | grep -oE 'TCP port 7400|UDP port|VRRP' | xargs)" "TCP port 7400"
expect "it says that it does not know the services yet" eval 'on d1 lvs-agent doctor | grep -q "^skipped  firewall: .*ports of services"'
run_fixes firewall
expect_eq "after its fixes" "$(found firewall what)" ""
on d1 nft flush ruleset
on d1 iptables-nft -A INPUT -p udp --dport 7401 -j REJECT
expect "an iptables rule is found" finds firewall "has a rule that drops UDP port 7401"
on d1 sh -c 'iptables-nft -F && iptables-nft -A INPUT -p tcp --dport 7400 -j ACCEPT && iptables-nft -A INPUT -j REJECT'
expect_eq "with a final reject" "$(found firewall what | grep -oE '(TCP|UDP) port 740.|VRRP' | xargs)" "UDP port 7400 UDP port 7401"

# blocked: the agent's ports that `doctor` reports. wall RULES [DEFINITIONS]: replaces the ruleset.
blocked() { found firewall what --roles real-server | grep -oE '(TCP|UDP) port 740.' | xargs; }
wall() { on d1 nft "flush ruleset; table inet wall { ${2:-} chain in { type filter hook input priority 0; policy drop; $1; }; }"; }
on d1 iptables-nft -I INPUT -p udp -m multiport --dports 53,7000:7400,9000 -m conntrack --ctstate NEW -j ACCEPT
expect_eq "with multiport" "$(blocked)" "UDP port 7401"
wall 'tcp dport { 22, 7400 } accept; udp dport { 53, 7000-7400, 7402-65535 } accept'
expect_eq "with anonymous sets" "$(blocked)" "UDP port 7401"
wall 'meta l4proto { tcp, udp } th dport @open accept' 'set open { type inet_service; flags interval; elements = { 22, 7401-65535 }; };'
expect_eq "with a named set" "$(blocked)" "TCP port 7400 UDP port 7400"
wall 'ip protocol . th dport @open accept' 'set open { type inet_proto . inet_service; flags interval; elements = { tcp . 7400, udp . 7401-7410 }; };'
expect_eq "with concatenations" "$(blocked)" "UDP port 7400"
wall 'udp dport vmap { 7400 : drop, 7401 : jump ours }; tcp dport != { 23, 25 } accept' 'chain ours { accept; }; chain unused { udp dport 7400 accept; };'
expect_eq "with a verdict map and an inverted set" "$(blocked)" "UDP port 7400"
wall 'iif lo accept; ct state established accept; ip saddr 192.0.2.1 accept; ip saddr 10.0.0.0/24 meta l4proto udp accept'
expect_eq "with trusted sources" "$(blocked)" "TCP port 7400"
on d1 nft flush ruleset

start squatter on d1 socat -u UDP-RECV:7401 /dev/null
start router on d1 socat -u IP4-RECV:112 /dev/null
sleep 0.2
refused "a busy port" "UDP port 7401 is in use" on d1 lvs-agent doctor
expect_eq "problems with other ports" "$(found ports what --address 10.0.0.11:7500)" ""
expect "an unknown VRRP program is found" finds programs "socat .* uses VRRP"
end squatter router

on d1 ip link add eth1 type veth peer name eth2
expect "an interface that is down is found" finds interfaces "eth1 is down" --interface eth1
# No card of the lab has LRO, but a bond without members does.
on d1 sh -c 'ip link add bond7 type bond && ip link add link bond7 name upper type macvlan'
expect "LRO below the VIP's interface is found" finds interfaces "uploads may crawl: bond7 merges" --interface upper
found interfaces fix --interface upper | grep -o 'ethtool[^`]*' | on d1 sh
expect "the fix turns it off" not finds interfaces LRO --interface upper
refused "an address of another machine" "not an address of this machine" on d1 lvs-agent doctor --address 10.0.0.12

on d1 ipvsadm -A -t 10.0.0.99:80
expect "a foreign IPVS service is found" finds programs "IPVS already has services"
KEEPALIVED=()
keepalived_start d2 && sleep 1
expect "keepalived on another host is not reported" not finds programs keepalived
keepalived_start d1 && sleep 1
expect "keepalived is found" finds programs "keepalived is running"
expect_eq "problems without a fix" "$(on d1 lvs-agent doctor --json | jq '[.findings[] | select(.severity != "ok" and .fix == null)] | length')" 0
