#!/bin/bash
# `health` stays OK while clients are served: beside a banned address that keeps trying, with clients
# that end by a reset, and with NAT servers whose firewall drops the probe of their return path.
# lab: --packages nft:nftables
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/vip-probe.sh"

# callers.pl VIP SOURCE SECONDS: a request every so often, on a connection that it ends by a reset.
cat >"$SCRATCH/callers.pl" <<'PERL'
use strict;
use IO::Socket::INET;
my ($vip, $source, $pause) = @ARGV;
while (1) {
  if (my $socket = IO::Socket::INET->new(PeerAddr => "$vip:80", LocalAddr => $source, Timeout => 1)) {
    syswrite($socket, "GET / HTTP/1.0\r\n\r\n") and sysread($socket, my $response, 999);
    setsockopt($socket, SOL_SOCKET, SO_LINGER, pack("ii", 1, 0));
  }
  select(undef, undef, undef, $pause);
}
PERL
callers() { start "$1" ip netns exec c perl "$SCRATCH/callers.pl" "$VIP" "$2" "$3"; }
is_ok() { on r1 lvs-agent health >/dev/null; }
stays_ok() { not wait_until "$1" not is_ok; }

apply < <(group "\"$VIP\"" && service http 'port = 80' 'scheduler = "rr"' "$HTTP")
POLL=1 wait_until 20 is_ok || give_up "the cluster is not healthy: $(problems d1)"
ip -n c addr add 10.0.0.50/32 dev eth0
callers good "$(address c)" 6
callers banned 10.0.0.50 0.2
sleep 3
for server in r1 r2 r3; do firewall $server input "ip saddr 10.0.0.50 reject"; done
POLL=2 expect "one banned address is no stall" stays_ok 16
for server in r1 r2 r3; do firewall $server input "ip saddr $(address c) drop"; done
POLL=1 expect "all clients are" wait_until 20 has r1 "warning connections_stall $(holder)"
end good banned
no_firewall r1 r2 r3

for server in r1 r2 r3; do firewall $server input "ip saddr 198.18.0.1 drop"; done
apply < <(group "\"$VIP\"" && service nat 'port = 80' 'forward = "nat"' 'scheduler = "sh"' "$HTTP")
POLL=1 expect "without clients, the probe's source is named" wait_until 20 problem r1 "probed from 198.18.0.1"
expect "a client is served" serves_client
POLL=1 expect "that excuses the probe of all servers" wait_until 5 is_ok
POLL=2 expect "also once the client has left" stays_ok 6
