# Library for testing how services distribute connections: service definitions, a server that
# answers with its name, a client, and each scheduler's expected distribution. Source it after
# lib.sh.
# shellcheck shell=bash

V6=2001:db8::100
SCHEDULERS=(rr wrr lc wlc lblc lblcr dh sh sed nq mh fo ovf twos)

# service NAME ADDRESS SCHEDULER: prints the start of a service in the VIP group web. VIP probes are
# off, because they would advance the scheduler.
service() { printf '[[service]]\nname = "%s"\nvip = "web"\naddresses = ["%s"]\nscheduler = "%s"\nvip_probe = false\n' "$@"; }
# all_in N: true if every server is in rotation and the holder's kernel has N of them.
all_in() { [ "$(status d1 '[.services[].servers[] | select(.state != "in")] | length')" = 0 ] && [ "$(on "$(holder)" lvs-agent ipvs save | grep -c '^-a')" = "$1" ]; }

# answer.pl SERVER PROTOCOL,ADDRESS,PORT…: answers with the server's name over UDP, SCTP or TCP. A
# connection stays open until the client closes it, and the request "again" repeats the name.
cat >"$SCRATCH/answer.pl" <<'PERL'
use strict;
use Socket qw(:all);
use IO::Select;
$SIG{PIPE} = "IGNORE";
my ($name, @places) = @ARGV;
my $all = IO::Select->new;
my (%is_udp, %listens);
for (@places) {
  my ($protocol, $address, $port) = split /,/;
  my $is_v6 = $address =~ /:/;
  my ($kind, $number) = $protocol eq "udp" ? (SOCK_DGRAM, 17) : (SOCK_STREAM, $protocol eq "sctp" ? 132 : 6);
  socket(my $socket, $is_v6 ? AF_INET6 : AF_INET, $kind, $number) or die "$_: $!";
  bind($socket, $is_v6 ? pack_sockaddr_in6($port, inet_pton(AF_INET6, $address)) : pack_sockaddr_in($port, inet_aton($address))) or die "$_: $!";
  if ($protocol eq "udp") { $is_udp{fileno $socket} = 1 } else { listen($socket, 16) or die "$_: $!"; $listens{fileno $socket} = 1 }
  $all->add($socket);
}
while (my @ready = $all->can_read) {
  for my $socket (@ready) {
    if ($is_udp{fileno $socket}) {
      my $from = recv($socket, my $text, 99, 0);
      send($socket, "$name\n", 0, $from) if defined $from;
    } elsif ($listens{fileno $socket}) {
      accept(my $client, $socket) or next;
      syswrite $client, "$name\n";
      $all->add($client);
    } elsif (!sysread($socket, my $text, 99)) {
      $all->remove($socket);
      close $socket;
    } elsif ($text eq "again") {
      syswrite $socket, "$name\n";
    }
  }
}
PERL
# Opens twelve connections to each service from different ports, and keeps them until all are
# answered. Binding to one address stops an SCTP client from advertising others. UDP datagrams are
# SIP requests that alternate between two calls.
cat >"$SCRATCH/ask.pl" <<'PERL'
use strict;
use Socket qw(:all);
$SIG{ALRM} = sub { die "no answer\n" };
while (<STDIN>) {
  my ($name, $protocol, $to, $port, @clients) = split;
  my $is_v6 = $to =~ /:/;
  my $at = sub { $is_v6 ? pack_sockaddr_in6($_[1], inet_pton(AF_INET6, $_[0])) : pack_sockaddr_in($_[1], inet_aton($_[0])) };
  my ($kind, $number) = $protocol eq "udp" ? (SOCK_DGRAM, 17) : (SOCK_STREAM, $protocol eq "sctp" ? 132 : 6);
  my (%answers, @open);
  for my $n (0 .. 11) {
    my $from = $clients[$n % @clients];
    my $answer = eval {
      alarm 3;
      socket(my $socket, $is_v6 ? AF_INET6 : AF_INET, $kind, $number) or die "$!\n";
      push @open, $socket;
      bind($socket, $at->($from, 0)) or die "$!\n";
      connect($socket, $at->($to, $port)) or die "$!\n";
      my $call = $n % 2 ? "odd" : "even";
      my $request = "OPTIONS sip:$to SIP/2.0\r\nVia: SIP/2.0/UDP $from:5060;branch=z9hG4bK$n\r\nCall-ID: $call\@client\r\n\r\n";
      $protocol ne "udp" or send($socket, $request, 0) or die "$!\n";
      defined recv($socket, my $text, 99, 0) or die "$!\n";
      $text;
    };
    alarm 0;
    if (!defined $answer) { warn "$name: $@"; last }
    chomp $answer;
    $answers{$answer}++;
  }
  print "$name ", join("/", map { $answers{$_} // 0 } qw(r1 r2 r3)), "\n";
}
PERL
# asks: for each input line "NAME PROTOCOL ADDRESS PORT CLIENT-ADDRESS…", prints "NAME A/B/C": the
# number of answers from r1, r2 and r3.
asks() { on c perl "$SCRATCH/ask.pl"; }

# spread: prints A/B/C for a list of server names, one per line.
spread() { awk '{ n[$1]++ } END { printf "%d/%d/%d", n["r1"], n["r2"], n["r3"] }'; }
# by_http URL: prints A/B/C for twelve sequential requests from one client.
by_http() { local urls=() && for _ in {1..12}; do urls+=("$1"); done && on c curl -s -m 1 "${urls[@]}" | spread; }

# is_expected_spread SCHEDULER A/B/C: true if this is a valid distribution of twelve sequential
# requests over weights 1, 2 and 3.
is_expected_spread() {
  local a b c
  IFS=/ read -r a b c <<<"$2"
  [ $((a + b + c)) = 12 ] || return
  case $1 in
  rr) [ "$2" = 4/4/4 ] ;;
  wrr) [ "$2" = 2/4/6 ] ;;
  # These hash the client or service address, so they always pick the same server.
  sh | dh | mh | lblc | lblcr) [ "$a" = 12 ] || [ "$b" = 12 ] || [ "$c" = 12 ] ;;
  fo | ovf) [ "$c" = 12 ] ;;
  *) [ "$c" -gt 0 ] ;;
  esac
}
# is_expected_open_spread SCHEDULER PROTOCOL A/B/C: the same for twelve concurrent connections over
# weights 2, 4 and 6, which leaves only one valid result. sed, nq and ovf use only active
# connections, and IPVS never counts UDP as active, so they see idle servers.
is_expected_open_spread() {
  case $1-$2 in
  lc-*) [ "$3" = 4/4/4 ] ;;
  sed-udp) [ "$3" = 0/0/12 ] ;;
  nq-udp) is_expected_spread sh "$3" ;;
  wlc-* | sed-* | nq-*) [ "$3" = 2/4/6 ] ;;
  # ovf treats a server as full at one connection above its weight.
  ovf-tcp | ovf-sctp | ovf-mark) [ "$3" = 0/5/7 ] ;;
  *) is_expected_spread "$1" "$3" ;;
  esac
}
