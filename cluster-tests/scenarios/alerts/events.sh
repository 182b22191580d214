#!/bin/bash
# Any node lists the cluster's events in order. They survive restarts, and reach a script and a
# webhook exactly once, even when the notifying node changes.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"

# r1 and r2 send server, VIP and node events to a script and a webhook. The client hosts the
# webhook.
echo 'lvs-notify:x:963:964::/nonexistent:/usr/sbin/nologin' >>/etc/passwd
BOARD=/run/events
mkdir -p $BOARD && chmod 1777 $BOARD
cat >$BOARD/receiver <<'SCRIPT'
use IO::Socket::INET;
my $listener = IO::Socket::INET->new(LocalPort => 8000, Listen => 9, ReuseAddr => 1) or die "cannot listen: $!";
while (my $peer = $listener->accept) {
  my $length = 0;
  while (my $line = <$peer>) { $length = $1 if $line =~ /^content-length: (\d+)/i; last if $line =~ /^\r?$/; }
  read $peer, my $event, $length;
  open my $posts, '>>', '/run/events/posts'; print $posts "$event\n"; close $posts;
  print $peer "HTTP/1.1 204 No Content\r\n\r\n"; close $peer;
}
SCRIPT
receive() { on c perl $BOARD/receiver & RECEIVER=$!; }
receive
for host in r1 r2; do
  setting $host '[scripts]' 'user = "lvs-notify"' '[[notify]]' 'script = "tell"' 'kinds = ["server", "vip-taken"]' \
    '[[notify]]' 'url = "http://10.0.0.10:8000/hook"' 'kinds = ["server", "vip-taken", "node-silent"]'
  on $host sh -c 'chmod 755 /etc/lvs-agent && mkdir -p /etc/lvs-agent/checks && cat >/etc/lvs-agent/checks/tell && chmod 755 /etc/lvs-agent/checks/tell' <<SCRIPT
#!/bin/sh
echo "$host \$LVS_EVENT_KIND \$LVS_EVENT_SUBJECT \$LVS_EVENT_ID" >>$BOARD/scripts
SCRIPT
done
# With a witness five nodes vote, so the quorum survives the loss of a director and r1.
on r3 sed -i 's/^roles = .*/roles = ["real-server", "witness"]/' /etc/lvs-agent/agent.toml
form-cluster || give_up "no cluster"
expect "the cluster serves" wait_until 20 serves
former=$(holder)
director=$(other "$former")
posted() { jq -r '.kind + " " + .subject' $BOARD/posts; }
is_posted() { posted | grep -qx -- "$1"; }
expect "the webhook gets the vip-taken event" wait_until 20 is_posted "vip-taken web"

crash-web r3
expect "r3 is out" wait_until 5 not sends_to "$director" r3
start-web r3
expect "r3 is back" wait_until 10 sends_to "$director" r3
expect "the webhook gets the recovery" wait_until 5 is_posted "server-up http/r3"
power-off "$former"
expect "$director takes the VIP" wait_until 5 holds "$director"
listed_events() { on r3 lvs-agent events --json "$@" 2>"$SCRATCH/missing" | jq -r '.kind + " " + .subject'; }
has_event() { listed_events | grep -qx -- "$1"; }
expect "there is a node-silent event for $former" wait_until 20 has_event "node-silent $former"
on "$director" ipvsadm -d -t "$VIP:80" -r 10.0.0.22:80
expect "the hand edit is restored" wait_until 3 sends_to "$director" r2
on "$director" lvs-agent drain r2 >/dev/null
on "$director" lvs-agent enable r2 >/dev/null

show_output on r3 lvs-agent events
# The order of node-silent and vip-taken depends on the time of the last lease renewal.
in_order() { tr '\n' ',' | sed "s/node-silent $former,vip-taken web/vip-taken web,node-silent $former/"; }
order=$(listed_events --kind server,vip-taken,node-silent,drift | tail -n 7 | in_order)
expect_eq "the events" "$order" \
  "server-down http/r3,server-up http/r3,vip-taken web,node-silent $former,drift-put-back $director,server-maintained r2,server-maintained r2,"
expect "the unreachable node is named" grep -q "events from $former are missing: unreachable" "$SCRATCH/missing"
expect "the server event has the reason" grep -q "server-down .*http/r3 is down (its agent on r3: no process listens" "$SCRATCH/last-output"
expect "the failover event names both directors" grep -q "vip-taken .*web: $director took over from $former: $former is unreachable" "$SCRATCH/last-output"
expect "there is an event for apply" grep -q "rules-applied .*revision 1 by root on d1: added VIP web, service http" "$SCRATCH/last-output"
expect "there is an event for a join" grep -q "node-joined .*r3 has joined, as real-server" "$SCRATCH/last-output"

sleep 0.1
on r3 lvs-agent events --follow --since 0s --json >"$SCRATCH/followed" 2>/dev/null &
follower=$!
# Let the follower finish its first poll.
sleep 2
on "$director" lvs-agent weight r2 7 >/dev/null
follows() { jq -r .text "$SCRATCH/followed" | grep -q "set to weight 7 by an administrator on $director"; }
expect "--follow prints a new event" wait_until 5 follows
kill $follower
expect_eq "events printed by --follow" "$(jq -r .kind "$SCRATCH/followed" | tr '\n' ' ')" "server-maintained "

# The notifying node stops, and the next one takes over.
posts() { grep -c . $BOARD/posts; }
expected="vip-taken web,server-down http/r3,server-up http/r3,vip-taken web,node-silent $former,server-maintained r2,server-maintained r2,server-maintained r2,"
is_whole() { [ "$(posted | in_order)" = "$expected" ]; }
expect "the webhook got each event once, in order" wait_until 10 is_whole
posted
expect_eq "events that the script got" "$(cut -d' ' -f1,2,3 $BOARD/scripts | grep -v silent | tr '\n' ',')" \
  "$(posted | grep -v silent | sed 's/^/r1 /' | tr '\n' ',')"
before=$(listed_events)
# The other nodes fetch its delivery position within 2 s.
sleep 3
stop-agent r1
kill $RECEIVER
expect "there is a node-silent event for r1" wait_until 20 has_event "node-silent r1"
on "$director" lvs-agent weight r2 --reset >/dev/null
troubled() { problem r2 'cannot notify http://10.0.0.10:8000/…: connection refused'; }
expect "status names the failing receiver" wait_until 15 troubled
receive
is_again() { [ "$(posts)" = 10 ]; }
expect "another node delivers once the webhook is back" wait_until 30 is_again
expect_eq "the last two" "$(posted | tail -n 2 | tr '\n' ',')" "node-silent r1,server-maintained r2,"
expect_eq "the script's last event" "$(tail -n 1 $BOARD/scripts | cut -d' ' -f1,2,3)" "r2 server-maintained r2"
expect "status no longer reports the receiver" wait_until 5 not troubled
start-agent r1

stop-agent r3
start-agent r3
kept() { diff <(echo "$before") <(listed_events) | grep -c '^<'; }
is_kept() { [ "$(kept)" = 0 ]; }
expect "a restart has lost no event" wait_until 10 is_kept
power-on "$former"
expect "there is a node-heard event for $former" wait_until 20 has_event "node-heard $former"
expect "its own earlier events are listed" wait_until 5 has_event "leader-elected d1"
sleep 3
expect_eq "duplicate events at the webhook" "$(jq -r .id $BOARD/posts | sort | uniq -d | wc -l)" 0
kill $RECEIVER
