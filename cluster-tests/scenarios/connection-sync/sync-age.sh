#!/bin/bash
# The oldest connection that a power loss breaks, at 20 new connections a second, beside keepalived
# with lvs_sync_daemon.
# lab: --rarely --figures --cluster none --timeout 1800 -- the holder loses power and returns six times
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/phases.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"
. "$(dirname "$0")/../../lib/sync.sh"

# The client opens connections until SIGUSR1. At SIGTERM it prints the age at that first signal, in
# milliseconds, of the oldest one that no longer echoes.
cat >"$SCRATCH/client.pl" <<'PERL'
use IO::Socket::INET;
my (@open, $stopped, $ended);
$SIG{USR1} = sub { $stopped = 1 };
$SIG{TERM} = sub { $ended = 1 };
$SIG{PIPE} = "IGNORE";
sub echoes { my $ready = ""; vec($ready, fileno $_[0], 1) = 1; syswrite($_[0], "x") && select($ready, undef, undef, 10) && sysread $_[0], my $byte, 1 }
until ($stopped) {
  my $socket = IO::Socket::INET->new("$ARGV[0]:80") or die $!;
  echoes($socket) or die "no echo";
  push @open, $socket;
  select undef, undef, undef, 0.05;
}
sleep 1 until $ended;
shift @open while @open && echoes($open[0]);
print 50 * @open, "\n";
PERL
# crash NAME N: the moments differ by 0.7 s, since multicast is sent every two or three seconds.
crash() {
  local active && active=$(holder)
  start client ip netns exec c perl "$SCRATCH/client.pl" "$VIP"
  sleep "$((5 + $2 * 7 / 10)).$(($2 * 7 % 10))"
  kill -USR1 "${PIDS[client]}" && power-off "$active"
  wait_until 10 holds "$(other "$active")" || give_up "no failover"
  sleep 8 && end client && collect client
  keep "$1" "$LINE"
  CRASHED=$active
}

GLOBAL_DEFS=('  lvs_sync_daemon eth0 inst web')
keepalived_as default
for n in 1 2 3; do sleep 2 && crash oldest_broken_ms.keepalived $n && keepalived_returns; done
keepalived_teardown

form-cluster || give_up "no cluster"
for n in 1 2 3; do
  wait_until 60 eval 'serves && both relays && all_fit' || give_up "the agents do not settle"
  crash oldest_broken_ms $n
  power-on "$CRASHED"
done
summary oldest_broken_ms 500 500
summary oldest_broken_ms.keepalived - -
