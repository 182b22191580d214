#!/bin/bash
# The fence is renewed without nftables transactions under a default-drop firewall. It is restored
# after a flush or a ruleset reload, and still blocks a dead guard's VIP.
# lab: --both-kernels --packages nft:nftables,iptables-nft:iptables
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/nftables.sh"

V6=2001:db8::100
for host in c d1 d2; do add_v6_address $host; done
# A second VIP group: IPv6, without services.
{ cat "$LVS_LAB_CLUSTER" && printf '[[vip]]\nname = "six"\naddresses = ["%s"]\ninterface = "eth0"\n' $V6; } >"$SCRATCH/rules.toml"
expect "the cluster serves" wait_until 20 serves
active=$(holder) standby=$(other "$(holder)")
on "$active" nft list ruleset >"$SCRATCH/old.nft"
on d1 lvs-agent apply --prune "$SCRATCH/rules.toml" >/dev/null || give_up "the configuration is not applied"
six_is_on() { ip -n "$1" -o addr show dev eth0 | grep -q " $V6/"; }
holds_six() { six_is_on "$active"; }
wait_until 10 eval 'six_is_on d1 || six_is_on d2' && sleep 3
holds_six || show_output on d1 lvs-agent switchover six --to "$active"
expect "$active holds both groups" wait_until 10 holds_six

answers_neighbours() {
  on c ip -6 neigh flush dev eth0 && on c ping -c 1 -W 1 $V6 >/dev/null && on c arping -q -c 1 -w 1 -I eth0 "$VIP"
}
# quiet WHEN SECONDS: expects no nftables transaction for SECONDS, which also covers refreshes of
# address lifetimes.
quiet() {
  local before && before=$(generation "$active")
  sleep "$2"
  expect_eq "transactions $1" $(($(generation "$active") - before)) 0
  expect "both VIPs answer $1" answers_neighbours
}
fenced_again() { expect "the fence is back after $1" wait_until 1 has_fence "$active"; sleep 0.3; }
has_six() { on "$active" nft list set ip6 lvs-agent-nd guarded 2>/dev/null | grep -qF $V6; }

traffic 60
sleep 1
quiet "at rest" 5
# Sync turns itself off behind this firewall.
own_tables() { on "$active" nft list tables | grep lvs-agent | grep -v agent-sync | sort; }
TABLES=$(own_tables)

# Every hook drops by default, early, and nothing is allowed on lo.
{
  echo 'flush ruleset'
  for family in inet arp; do
    echo "table $family firewall {"
    for hook in $([ $family = arp ] && echo input output || echo prerouting input output postrouting); do
      case $hook in prerouting | input) side=iifname ;; *) side=oifname ;; esac
      echo "chain $hook { type filter hook $hook priority -500; policy drop; $side eth0 accept; }"
    done
    echo '}'
  done
} >"$SCRATCH/firewall.nft"
mark
expect "a firewall replaces the ruleset" on "$active" nft -f "$SCRATCH/firewall.nft"
fenced_again "flush ruleset"
expect "the log reports it" logged "rebuilding nftables table lvs-agent" "$active"
# The worker restores its tables independently of the guard.
expect "all tables are back" wait_until 1 eval '[ "$(own_tables)" = "$TABLES" ]'
quiet "behind default-drop policies" 2
expect "renewals have moved in front of the firewall" logged "moving their chain to the output hook" "$active"

printf '*filter\n:INPUT DROP\n:FORWARD DROP\n:OUTPUT DROP\n-A INPUT -i eth0 -j ACCEPT\n-A OUTPUT -o eth0 -j ACCEPT\nCOMMIT\n' >"$SCRATCH/iptables"
expect "iptables-restore loads" on "$active" iptables-nft-restore "$SCRATCH/iptables"
quiet "after iptables-restore" 2

on "$active" nft list ruleset >"$SCRATCH/saved.nft"
{ echo 'flush ruleset' && cat "$SCRATCH/saved.nft"; } >"$SCRATCH/reload.nft"
expect "nft loads its own listing" on "$active" nft -f "$SCRATCH/reload.nft"
sleep 0.3
quiet "after that" 1
expect "no renewal has needed a transaction" not logged "renewing the fence by nftables transactions" "$active"
undisturbed

{ echo 'flush ruleset' && cat "$SCRATCH/old.nft"; } >"$SCRATCH/reload.nft"
expect "nft loads a listing from before the second group" on "$active" nft -f "$SCRATCH/reload.nft"
expect "the fence has the second group again" wait_until 1 has_six
on "$active" nft delete table arp lvs-agent
fenced_again "one table was deleted"

# Renewal packets cannot pass a loopback interface that is down.
mark
on "$active" ip link set lo down
expect "without lo, renewals are transactions" wait_until 2 logged "renewing the fence by nftables transactions" "$active"
falls_back() { [ "$(status "$standby" 'any(.conditions[]; .code == "fence_fallback")')" = true ]; }
expect "status warns of it" wait_until 5 falls_back
sleep 1
expect "and the VIP answers ARP" on c arping -q -c 1 -w 1 -I eth0 "$VIP"
on "$active" ip link set lo up
expect "with lo, they are packets again" wait_until 12 logged "renewing the fence by packets again" "$active"
expect "and the warning ends" wait_until 5 not falls_back
on "$active" nft -f "$SCRATCH/firewall.nft"
fenced_again "another flush"

expect "$active still holds both groups" eval 'holds "$active" && holds_six'
# The number of neighbour advertisements with which the formerly active director answers a client's
# solicitation.
advertisements() {
  on c ip -6 neigh flush dev eth0
  (sleep 0.2 && on c ping -c 1 -W 0.2 $V6 >/dev/null) &
  timeout 0.5 tcpdump --immediate-mode -n -l -i "$active-0" -Q in 'icmp6 and ip6[40] == 136' 2>/dev/null | grep -c "tgt is $V6"
}
expect_ge advertisements_before "$(advertisements)" 1
start watch watch-holders --every 2 --arp-every 2 --for 1.5
sleep 0.3
# shellcheck disable=SC2046
kill -9 $(agent-pids "$active" | cut -d' ' -f2)
sleep 0.4
expect_eq "advertisements of the dead director" "$(advertisements)" 0
expect "which still has the IPv6 address" holds_six
collect watch
expect_eq "directors with the address" "$(value holders_max "$LINE")" 2
expect_eq "directors that answer ARP" "$(value arp_macs_max "$LINE")" 1
expect "$standby holds the VIP" wait_until 5 holds "$standby"
