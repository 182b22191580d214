#!/bin/bash
# Default sync stays off, with a note, beside whatever it could harm, and returns when that is gone.
# `sync = false` and a cluster without services run none of it.
# lab: --packages nft:nftables
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/sync.sh"

note() { status d2 '[.conditions[] | select(.code == "sync_off") | .message] | join("; ")'; }
is_untouched() { ! on "$1" ipvsadm -L --daemon | grep -q mcast=lo && [ "$(on "$1" sysctl -n net.ipv4.vs.sync_refresh_period)" = 0 ]; }
stays_off() { # CAUSE
  expect "it is off because of: $1" wait_until 25 eval "[[ \$(note) = *'$1'* ]] && is_untouched d2"
  expect "status shows that" eval "on d2 lvs-agent status | tr -s ' \n' ' ' | grep -q 'sync is off here'"
  expect "the cluster is healthy" on d2 lvs-agent health
}
returns() { expect "it returns" wait_until 15 eval 'relays d2 && [ -z "$(note)" ]'; }
apply() { cat "$LVS_LAB_CLUSTER" - | show_output on d1 lvs-agent apply --yes --prune - || give_up "the file is refused"; }
POLL=0.5
returns

on d2 ipvsadm -A -t 192.0.2.1:80 && stays_off "services of another program"
on d2 ipvsadm -D -t 192.0.2.1:80 && returns

on d2 sysctl -qw net.ipv4.vs.sync_threshold="2 10" && stays_off sync_threshold
expect_eq "the operator's value" "$(on d2 sysctl -n net.ipv4.vs.sync_threshold | xargs)" "2 10"
on d2 sysctl -qw net.ipv4.vs.sync_threshold="3 50" && returns

both on sysctl -qw net.ipv4.vs.backup_only=1 && stays_off backup_only
expect "clients are served" wait_until 2 serves_client
both on sysctl -qw net.ipv4.vs.backup_only=0 && returns

on d2 sh -c 'ipvsadm --stop-daemon master && ipvsadm --start-daemon master --mcast-interface eth0 --syncid 9'
stays_off "runs an IPVS sync daemon"
expect "which goes on" eval 'on d2 ipvsadm -L --daemon | grep -q syncid=9'
on d2 ipvsadm --stop-daemon master && returns

on d2 nft 'add table ip wall; add chain ip wall wall { type filter hook input priority 0; }; add rule ip wall wall ip daddr 224.0.0.0/4 drop'
stays_off "a firewall drops"
on d2 nft delete table ip wall && returns

stop-agent d2
# The kernel refuses the agent's table while another process owns one of that name.
start owner on d2 perl -e 'socket my $s, 16, 3, 12 or die $!;
  sub message { pack("LSSLLCCn", 20 + length $_[3], $_[0], $_[1], 0, 0, $_[2], 0, 10) . $_[3] }
  my $table = pack("SSa16", 20, 1, "lvs-agent-sync ") . pack("SSN", 8, 2, 2);
  send $s, message(16, 1, 0, "") . message(10 << 8, 0x401, 2, $table) . message(17, 1, 0, ""), 0; sleep 600'
sleep 0.5 && start-agent d2 && wait_until 10 answers d2 && wait_until 20 on d2 lvs-agent health >/dev/null
stays_off nftables
end owner && returns

for host in d1 d2 r1; do add_v6_address $host; done
apply <<'END'
[[service]]
name = "crossed"
vip = "web"
port = 7
forward = "tun"
tunnel = "gre"
server = [{ name = "r1-v6", node = "r1", address = "2001:db8::21" }]
END
stays_off "other address family"
expect "the tunnel is programmed" wait_until 5 eval 'on d2 ipvsadm -Ln | grep -q 2001:db8::21'
apply </dev/null && wait_until 20 eval '! on d2 ipvsadm -Ln | grep -q 2001:db8::21' && returns

apply <<<$'[ipvs]\nsync = false'
expect "one key turns it off" wait_until 2 both is_untouched
expect_eq "the note" "$(note)" ""
apply <<<'[ipvs.sync]' && returns
apply <<<$'[ipvs.sync]\nport = 8848'
expect "a key selects multicast" wait_until 2 eval '[ "$(on d2 ipvsadm -L --daemon | grep -c mcast=eth0)" = 2 ]'
apply </dev/null && returns
vips_alone | show_output on d1 lvs-agent apply --yes --prune --drain 0 -
expect "without services nothing runs" wait_until 5 eval 'both is_untouched && ! on d2 nft list tables | grep -q agent-sync'
