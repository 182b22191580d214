#!/bin/bash
# A server with 1,000 open connections is drained. None fails, and the drain ends when they close.
# The same is then checked for a UDP flow.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/spread.sh"

expect "the cluster serves" wait_until 20 serves
# Opens COUNT connections and sends a request on each every second.
cat >"$SCRATCH/client" <<'PERL'
use IO::Socket::INET;
my ($vip, $count, $rounds) = @ARGV;
$| = 1;
$SIG{PIPE} = 'IGNORE';
alarm 120;
my @open = map { IO::Socket::INET->new(PeerAddr => $vip, PeerPort => 80, Timeout => 5) || die "connection $_: $!\n" } 1 .. $count;
print "open\n";
my $failed = 0;
for (1 .. $rounds) {
  for my $one (grep { defined } @open) {
    my $answer;
    next if syswrite($one, '?') && sysread($one, $answer, 1);
    $failed++;
    undef $one;
  }
  sleep 1;
}
print "failed=$failed\n";
PERL
COUNT=1000
# Drain the other servers, so that all connections go to r1.
for server in r2 r3; do show_output on d1 lvs-agent drain $server; done
alone() { not sends_to "$1" r2 && not sends_to "$1" r3; }
expect "r1 alone gets connections" wait_until 5 both alone
start hold on c bash -c "ulimit -n 4096 && exec perl '$SCRATCH/client' $VIP $COUNT 15"
is_open() { grep -qx open "$SCRATCH/hold"; }
expect "the client has its connections" wait_until 30 is_open
connections() { on "$(holder)" ipvsadm -Ln | awk '$1 == "->" && $2 == "10.0.0.21:80" { print $5 }'; }
expect_ge "connections of r1" "$(connections)" $COUNT
for server in r2 r3; do show_output on d1 lvs-agent undrain $server; done
start drain on d1 lvs-agent drain r1 --wait --timeout 60s
sleep 5
expect "the drain waits for them" kill -0 "${PIDS[drain]}"
expect "the client has finished" wait "${PIDS[hold]}"
now_ms BEGUN
expect_eq "requests on them" "$(tail -n 1 "$SCRATCH/hold")" "failed=0"
expect "the drain ends" wait "${PIDS[drain]}"
now_ms NOW
expect_le "ms from the last connection's end to that of the drain" $((NOW - BEGUN)) 3000

# IPVS never counts a UDP flow as active, but the drain must still wait for it.
{
  cat "$LVS_LAB_CLUSTER"
  printf '\n[[service]]\nname = "dns"\nvip = "web"\nprotocol = "udp"\nport = 5300\n'
  printf '[[service.server]]\nname = "r1"\naddress = "10.0.0.21"\n[ipvs]\nudp_timeout = "3s"\n'
} >"$SCRATCH/dns.toml"
show_output on d1 lvs-agent apply --prune "$SCRATCH/dns.toml"
flows() { on "$(holder)" ipvsadm -Ln -u "$VIP:5300" | awk '$2 == "10.0.0.21:5300" { print $6 }'; }
has_flows() { [ "$(flows)" = "$1" ]; }
expect "UDP: the server is in rotation" wait_until 10 has_flows 0
start answer on r1 perl "$SCRATCH/answer.pl" r1 "udp,$VIP,5300"
sleep 0.5
start ask on c perl -MIO::Socket::INET -e '
  my $socket = IO::Socket::INET->new(PeerAddr => $ARGV[0], PeerPort => 5300, Proto => "udp") or die $!;
  my $answers = 0;
  for (1 .. 20) { $socket->send("x"); my ($ready, $text) = ""; vec($ready, fileno($socket), 1) = 1; $answers++ if select($ready, undef, undef, 1) && defined $socket->recv($text, 99); select undef, undef, undef, 0.25 }
  print "answers=$answers\n"' "$VIP"
expect "UDP: the server has a flow" wait_until 5 has_flows 1
start drain on d1 lvs-agent drain dns/r1 --yes --wait --timeout 60s
collect ask
expect_eq "UDP: answers while the server is drained" "$(value answers "$LINE")" 20
expect "UDP: the drain waits for the flow" kill -0 "${PIDS[drain]}"
expect "UDP: it ends when IPVS has forgotten the flow" wait "${PIDS[drain]}"
end answer
