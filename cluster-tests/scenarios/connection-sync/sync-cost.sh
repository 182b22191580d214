#!/bin/bash
# The active director's CPU time for each new connection at the highest rate of one client, and its
# wake-ups at rest: with default sync, with multicast as under keepalived, and without sync.
# lab: --rarely --figures --as-packaged --time real --cluster none --real-servers 1 --memory 2048 --kernel-arg ip_vs.conn_tab_bits=20 --timeout 900 -- virtual time does not count CPU time
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"
. "$(dirname "$0")/../../lib/sync.sh"

# All hosts share one CPU, and the kernel forwards in the time of the sender. So forwarding is the
# client's extra time through the VIP, in turns with connections to the server itself.
CONNECTIONS=20000
cat >"$SCRATCH/client.pl" <<'PERL'
use Socket;
my ($count, @targets) = @ARGV;
sub spent { select undef, undef, undef, 1e-6; open my $file, "<", "/proc/self/schedstat"; (split " ", <$file>)[0] }
my @spent = (0, 0);
for my $turn (0 .. $count / 50 - 1) {
  my $target = pack_sockaddr_in(7, inet_aton($targets[$turn % 2]));
  my $before = spent;
  for (1 .. 100) {
    socket my $socket, AF_INET, SOCK_STREAM, 0 or die $!;
    connect $socket, $target or die $!;
    syswrite $socket, "x";
    sysread $socket, my $byte, 1 or die "no echo";
  }
  $spent[$turn % 2] += spent() - $before;
}
print int(($spent[0] - $spent[1]) / $count), "\n";
PERL
on c sysctl -qw net.ipv4.tcp_max_tw_buckets=0
# used COLUMN: sums a column of schedstat over the holder's agent and all master daemons. Only the
# holder's has anything to send.
used() {
  local pid
  for pid in $(agent-pids "$active" | awk '{ print $2 }') $(grep -ls '^ipvs-m' /proc/[0-9]*/comm | cut -d / -f 3); do
    cat "/proc/$pid"/task/*/schedstat
  done | awk -v column="$1" '{ sum += $column } END { printf "%.0f\n", sum }'
}
file() { group "$VIP" && service echo "addresses = [\"$VIP\"]" 'port = 7' 'check = { type = "tcp" }' && server r1; }
file >"$SCRATCH/cluster.toml"
form-cluster "$SCRATCH/cluster.toml" || give_up "no cluster"

declare -A OWN=()
forwarding=0
for mode in off multicast relay; do
  applied $mode < <(case $mode in off) echo ipvs.sync = false ;; multicast) echo ipvs.sync.id = 1 ;; esac && file)
  active=$(holder) && sleep 12
  wakeups=$(used 3) && sleep 20
  figure "$mode.wakeups_in_20_s" $(($(used 3) - wakeups))
  before=$(used 1) && now_ms begun
  each=$(on c perl "$SCRATCH/client.pl" $CONNECTIONS "$VIP" "$(address r1)") || give_up "a connection fails"
  now_ms ended
  spent=$(($(used 1) - before))
  # The agent's other work costs less on a busy CPU than at rest, so the run without sync is the base.
  [ $mode != off ] || other_work=$((spent / (ended - begun)))
  OWN[$mode]=$(((spent - other_work * (ended - begun)) / CONNECTIONS)) forwarding=$((forwarding + each / 3))
  figure "$mode.connections_per_s" $((CONNECTIONS * 1000 / (ended - begun)))
  figure "$mode.forwarding_ns" "$each"
  figure "$mode.daemon_and_agent_ns" "${OWN[$mode]}"
  [ $mode = off ] || expect "$mode: the standby has the entries" test "$(on "$(other "$active")" ipvsadm -Lnc | wc -l)" -ge $((CONNECTIONS / 2))
done
figure permille_of_multicast $((1000 * (forwarding + OWN[relay]) / (forwarding + OWN[multicast])))
