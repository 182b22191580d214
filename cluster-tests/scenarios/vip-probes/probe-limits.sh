#!/bin/bash
# While clients are served, per-source limits and firewalls that keep out probes or checks move no VIP
# and degrade no director. Real faults behind such firewalls still move the VIP within 5 s.
# lab: --packages nft:nftables --timeout 600 -- it waits for limits to trip and to end
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/vip-probe.sh"

V6=2001:db8::100
client() { start client on c probe http "http://$VIP/" --every 20 --for 120; }
# unharmed NAME: no director has lost fitness since the mark.
unharmed() {
  expect "$1: the VIP stays" holds "$first"
  expect "$1: $first is never degraded" not logged "degraded for a VIP group" "$first"
  expect_eq "$1: health" "$(status r1 '[.conditions[] | select(.severity == "critical") | .code] | join(" ")')" ""
}
# moves NAME: breaks the holder, which must lose the VIP.
moves() {
  on "$first" nft insert rule inet fw input ip daddr "$VIP" drop
  expect "$1: a real fault moves the VIP" wait_until 10 holds "$second"
  expect_le "$1_moved_ms" "$WAITED" 5000
}
# limit HOST FAMILY MATCH VERDICT: 12 connections a minute from each source.
limit() {
  local type=ipv4_addr
  [ "$2" = ip ] || type=ipv6_addr
  on "$1" nft "add table inet fw; add set inet fw $2_sources { type $type; flags dynamic; }"
  firewall "$1" input "$3 tcp flags == syn update @$2_sources { $2 saddr limit rate over 12/minute burst 4 packets } counter $4"
}
has_tripped() { on "$1" nft list chain inet fw input | grep -q 'counter packets [1-9]'; }
connections() { on "$first" ipvsadm -Lnc | awk -v from="$(address "$second"):" 'index($4, from) && $5 ~ /:7$/' | wc -l; }

for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
first=$(holder) && second=$(other "$first")
apply < <(
  group "\"$VIP\", \"$V6\""
  service http "addresses = [\"$VIP\"]" 'port = 80' "$HTTP"
  service rare "addresses = [\"$VIP\"]" 'port = 7' 'check = { type = "tcp", interval = "20s" }'
  PREFIX=2001:db8::2 service six "addresses = [\"$V6\"]" 'port = 80' 'forward = "tun"' "$HTTP"
)
expect "the probes pass" wait_until 15 probes_are "passing passing passing"

# The servers ban the active director, as fail2ban would. It still forwards.
mark && client
for server in r1 r2 r3; do firewall $server input "ip saddr $(address "$first") tcp dport 80 drop"; done
expect "banned checks are a warning" wait_until 5 has r1 "warning check_blocked $first"
expect "it names their source" problem r1 "cannot connect there from $(address "$first")"
sleep 4
unharmed ban
expect "$first sends to all servers" sends_to_all "$first"
end client && collect client
expect_eq failed "$(value failed "$LINE")" 0
client
firewall r1 input "ip daddr $VIP drop"
expect "a banning server that really fails is taken out" wait_until 5 not sends_to "$first" r1
no_firewall r1 r2 r3
end client
expect "all servers return" wait_until 15 serves
expect_le probes_at_an_interval_of_20_s "$(connections)" 2

mark && client
start client6 ip netns exec c sh -c "while :; do curl -gs -m 1 -o /dev/null 'http://[$V6]/'; sleep 0.25; done"
limit "$first" ip "ip daddr $VIP ip saddr != $(address c) tcp dport 80" drop
limit "$first" ip6 "ip6 daddr $V6 ip6 saddr != 2001:db8::10" "reject with tcp reset"
POLL=0.2 wait_until 20 has_tripped "$first" || give_up "the probes do not reach the limit"
expect "a limit is a warning" wait_until 15 has r1 "warning vip_probe_blocked $first"
sleep 12
unharmed limit
moves limit
end client client6

no_firewall "$first"
stop-agent "$first"
expect "a lost prober is a warning" wait_until 15 has r1 "warning service_unprobed $first"
start-agent "$first"
first=$second && second=$(other "$first")
expect "the probes pass again" wait_until 20 probes_are "passing passing passing"
sleep 6

mark && client
firewall "$first" input "ip daddr $VIP tcp dport 80 ip saddr != $(address c) drop"
expect "a firewall that admits only clients is a warning" wait_until 6 has r1 "warning vip_probe_blocked $first"
sleep 2
end client && sleep 4
unharmed "admitted clients, then none"
client
moves allow_list
end client
