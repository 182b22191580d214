#!/bin/bash
# An HTTPS webhook is notified when a service loses and regains its quorum, but only if its
# certificate has the configured CA and the right name. A script on each director is notified too.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/notify.sh"

# Certificates: `right` is valid, `stranger` is from an unknown CA, and `elsewhere` is for another
# address.
make_certificates() {
  ca ours && ca theirs && certificate right ours "$(address c)" && certificate stranger theirs "$(address c)" && certificate elsewhere ours 10.0.0.99
}
make_certificates 2>"$SCRATCH/openssl" || give_up "openssl makes no certificates: $(cat "$SCRATCH/openssl")"

# The client hosts the webhook. openssl terminates TLS, one connection at a time, and this script
# answers the requests.
cat >$BOARD/receiver <<'SCRIPT'
use IPC::Open2;
my ($board, $name) = @ARGV;
my $server;
$SIG{TERM} = sub { kill 'TERM', $server; exit };
while (1) {
  my @certificate = ('-cert', "$board/$name.pem", '-key', "$board/$name.key");
  $server = open2(my $out, my $in, 'openssl', 's_server', '-quiet', '-accept', 8443, '-naccept', 1, @certificate);
  my ($length, $has_request) = (0, 0);
  while (my $line = <$out>) { $has_request = 1; $length = $1 if $line =~ /^content-length: (\d+)/i; last if $line =~ /^\r?$/; }
  if ($has_request) {
    read $out, my $event, $length;
    open my $posts, '>>', "$board/posts"; print $posts "$event\n"; close $posts;
    print $in "HTTP/1.1 204 No Content\r\n\r\n";
  }
  # The client closes the connection.
  1 while <$out>;
  waitpid $server, 0;
}
SCRIPT
receive_as() { on c perl $BOARD/receiver $BOARD "$1" 2>>"$SCRATCH/openssl" & RECEIVER=$!; }
stop_receiving() { kill $RECEIVER && wait_until 5 not listens 8443; }
posted() { jq -r '.kind + " " + .subject' $BOARD/posts 2>/dev/null | tr '\n' ','; }
has_posted() { [ "$(posted)" = "$1" ]; }
# True if the notifying node reports this delivery error.
troubled() { problem r1 "cannot notify https://10.0.0.10:8443/…: ${1:-}"; }

expect "the cluster serves" wait_until 20 serves
setting r1 '[[notify]]' 'url = "https://10.0.0.10:8443/hook"' "ca = \"$BOARD/ours.pem\"" 'kinds = ["service"]'
expect "r1's agent is restarted with a webhook" restart r1
# Each director runs its own script, like keepalived's quorum_up and quorum_down.
echo 'lvs-notify:x:963:964::/nonexistent:/usr/sbin/nologin' >>/etc/passwd
chmod 1777 $BOARD
for host in d1 d2; do
  setting $host '[scripts]' 'user = "lvs-notify"' '[[notify]]' 'script = "route"' 'kinds = ["service"]' 'every_node = true'
  on $host sh -c 'chmod 755 /etc/lvs-agent && mkdir -p /etc/lvs-agent/checks && cat >/etc/lvs-agent/checks/route && chmod 755 /etc/lvs-agent/checks/route' <<SCRIPT
#!/bin/sh
echo "$host \$LVS_EVENT_KIND" >>$BOARD/routes
SCRIPT
  expect "$host's agent is restarted with a script" restart $host
  expect "the cluster serves again" wait_until 20 serves
done
ran() { [ "$(sort $BOARD/routes 2>/dev/null | tr '\n' ',')" = "$1" ]; }
sed 's/^scheduler = .*/&\nquorum = 2\nquorum_hysteresis = 1/' "$LVS_LAB_CLUSTER" >"$SCRATCH/quorum.toml"
show_output on d1 lvs-agent apply "$SCRATCH/quorum.toml"
expect "the cluster serves with a quorum" wait_until 20 serves

receive_as stranger
verdict_of() { status d1 ".services[0].servers[] | select(.name == \"$1\") | .verdict"; }
is_found() { [ "$(verdict_of "$1")" = "$2" ]; }
service_events() { ask d1 events --json --kind service 2>/dev/null | jq -r '.kind + " " + .subject + ": " + .text'; }
crash-web r1
crash-web r2
expect "r1 is down" wait_until 5 is_found r1 down
expect "r2 is down" wait_until 5 is_found r2 down
sleep 1
expect_eq "events with one server left, one below the quorum" "$(service_events)" ""
crash-web r3
has_event() { service_events | grep -qx "$1"; }
expect "the loss of the quorum is an event" wait_until 5 has_event "service-short http: weight in rotation is 0 of 3, quorum is 2 ± 1"
expect "each director runs its script" wait_until 10 ran "d1 service-short,d2 service-short,"
show_output on d1 lvs-agent status
expect "status names the service" problem d1 "http.*weight in rotation is 0 of 3, quorum is 2"

expect "a certificate of an unknown CA is refused, and status reports it" wait_until 20 troubled "TLS: .*(UnknownIssuer|unknown issuer)"
status r1 '.problems[]'
stop_receiving
receive_as elsewhere
expect "one for another address is refused, and status reports it" wait_until 60 troubled "TLS: .*(NotValidForName|not valid for name)"
status r1 '.problems[]'
expect_eq "posts so far" "$(posted)" ""
stop_receiving
receive_as right
expect "with the right one the event is delivered" wait_until 90 has_posted "service-short http,"
expect "status no longer reports the receiver" wait_until 5 not troubled

start-web r1
start-web r2
expect "r1 is up" wait_until 10 is_found r1 up
expect "r2 is up" wait_until 10 is_found r2 up
sleep 1
expect_eq "events with two servers, which is the quorum" "$(service_events | wc -l)" 1
start-web r3
expect "the webhook gets service-restored" wait_until 20 has_posted "service-short http,service-restored http,"
expect "so do the scripts of both directors, once each" wait_until 10 ran "d1 service-restored,d1 service-short,d2 service-restored,d2 service-short,"
jq -r .text $BOARD/posts
kill $RECEIVER
