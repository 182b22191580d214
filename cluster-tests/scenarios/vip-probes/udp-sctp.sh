#!/bin/bash
# UDP and SCTP services, by DR and NAT: VIP probes pass and find a director that drops them, and
# flows keep their server over a switchover. UDP is probed only with one_packet.
# lab: --ci --packages nft:nftables -- two protocols, each with two forwarding methods
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/spread.sh"
. "$(dirname "$0")/../../lib/vip-probe.sh"

UDP='check = { type = "udp", steps = [{ send = "x" }, { expect = "r" }] }'
for server in r1 r2 r3; do
  own=$(address $server)
  on $server sysctl -qw net.ipv4.ip_nonlocal_bind=1
  start answer-$server on $server perl "$SCRATCH/answer.pl" $server "udp,$VIP,"{5300,5304} "udp,$own,"{5300,5301,5304} "sctp,$VIP,5302" "sctp,$own,5303"
done
apply < <(
  group "\"$VIP\", \"10.0.0.101\""
  service udp-dr "addresses = [\"$VIP\"]" 'scheduler = "rr"' 'protocol = "udp"' 'port = 5300' "$UDP"
  service udp-nat "addresses = [\"$VIP\"]" 'scheduler = "rr"' 'protocol = "udp"' 'port = 5301' 'forward = "nat"' "$UDP"
  service udp-ops "addresses = [\"$VIP\"]" 'scheduler = "rr"' 'protocol = "udp"' 'port = 5304' 'one_packet = true' "$UDP"
  service sctp-dr "addresses = [\"$VIP\"]" 'scheduler = "rr"' 'protocol = "sctp"' 'port = 5302'
  service sctp-nat "addresses = [\"$VIP\"]" 'scheduler = "rr"' 'protocol = "sctp"' 'port = 5303' 'forward = "nat"'
)
expect "all probes pass" wait_until 20 probes_are "passing passing unprobed unprobed passing"
status r1 '.services[] | "\(.name) \(.vip_probe)"'

# flows.pl FILE: opens three flows to each service, waits until FILE exists, and uses them again.
cat >"$SCRATCH/flows.pl" <<'PERL'
use strict;
use Socket qw(:all);
$| = 1;
$SIG{ALRM} = sub { die "timeout\n" };
$SIG{PIPE} = "IGNORE";
my ($vip, $go) = @ARGV;
sub answer { my $socket = shift; eval { alarm 3; recv($socket, my $text, 99, 0); alarm 0; $text } // "" }
my @flows = map {
  my ($port, $is_udp) = ($_, $_ < 5302);
  socket(my $socket, AF_INET, $is_udp ? SOCK_DGRAM : SOCK_STREAM, $is_udp ? 17 : 132) or die $!;
  bind($socket, pack_sockaddr_in(0, inet_aton("10.0.0.10"))) and connect($socket, pack_sockaddr_in($port, inet_aton($vip))) or die "$port: $!";
  send($socket, "x", 0) if $is_udp;
  [$port, $socket, answer($socket) || die "$port: no answer"];
} (5300 .. 5303) x 3;
print "open\n";
select(undef, undef, undef, 0.1) until -e $go;
for (reverse @flows) {
  my ($port, $socket, $server) = @$_;
  send($socket, "again", 0);
  print answer($socket) eq $server ? "kept" : "lost", " $port\n";
}
PERL
start flows on c perl "$SCRATCH/flows.pl" "$VIP" "$SCRATCH/go"
expect "the flows are open" wait_until 10 grep -q open "$SCRATCH/flows"
show_output on d1 lvs-agent switchover web --wait
touch "$SCRATCH/go" && collect flows
expect_eq "flows that were kept" "$(grep -c kept <<<"$LINE")" 12
# The former holder keeps the address for 100 ms, to forward late packets.
expect "one director has the VIP" wait_until 1 held

for protocol in udp sctp; do
  expect "all probes pass" wait_until 20 probes_are "passing passing unprobed unprobed passing"
  first=$(holder) && second=$(other "$first")
  firewall "$first" input "ip daddr $VIP meta l4proto $protocol drop"
  expect "$protocol: the VIP moves to $second" wait_until 10 holds "$second"
  expect_le "${protocol}_moved_ms" "$WAITED" 5000
  no_firewall "$first"
  on "$second" lvs-agent switchover web --to "$first" >/dev/null
  expect "$first is cleared" wait_until 10 fitness_is r1 ""
  # The former holder leaves the VIP to a less fit director for a minute, unless it restarts.
  stop-agent "$second" && start-agent "$second" && sleep 7
done
end answer-r1 answer-r2 answer-r3
