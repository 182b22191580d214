#!/bin/bash
# Several check types run in a cluster. Each passes on healthy servers and gives the reason when it
# fails. A UDP server that exits is out of rotation at once.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/spread.sh"

expect "the cluster serves" wait_until 20 serves
verdicts() { [ "$(status d1 "[.services[0].servers[] | select(.verdict == \"$1\")] | length")" = 3 ]; }
explains() { on d1 lvs-agent explain r1 | grep -qE -- "$1"; }
# kind NAME WORDS GOOD BAD: all servers are up with check GOOD, and down with check BAD for a reason
# that matches WORDS.
kind() {
  local which
  for which in "up:$3" "down:$4"; do
    {
      printf '[[vip]]\nname = "web"\naddresses = ["%s"]\ninterface = "eth0"\n' "$VIP"
      printf '[[service]]\nname = "http"\nvip = "web"\nport = 80\nscheduler = "rr"\n'
      printf '[service.check]\ninterval = "500ms"\n%b\n' "${which#*:}"
      for n in 1 2 3; do printf '[[service.server]]\nname = "r%d"\naddress = "10.0.0.2%d"\n' $n $n; done
    } >"$SCRATCH/kind.toml"
    show_output on d1 lvs-agent apply --prune "$SCRATCH/kind.toml" || return
    expect "$1: all servers are ${which%%:*}" wait_until 15 verdicts "${which%%:*}"
  done
  expect "$1: the reason is reported" wait_until 5 explains "$2"
}
kind ping 'timeout after 500 ms in ping' 'type = "ping"' 'type = "ping"\nconnect_address = { r1 = "10.0.0.91", r2 = "10.0.0.92", r3 = "10.0.0.93" }'
kind http 'body' 'type = "http"\npath = "/"\nbody = "r[123]"' 'type = "http"\npath = "/"\nbody = "^nothing like it$"'
kind steps 'waiting for "\^SSH-"; received' 'type = "tcp"\nsteps = [{ send = "GET / HTTP/1.0\\r\\n\\r\\n" }, { expect = "^HTTP/1" }]' 'type = "tcp"\nsteps = [{ send = "GET / HTTP/1.0\\r\\n\\r\\n" }, { expect = "^SSH-" }]'

# A file check sets state and weight. Changes are noticed without waiting for the interval.
WEIGHTS=/run/check-kinds
mkdir -p $WEIGHTS
echo -1 >$WEIGHTS/all
kind file "$WEIGHTS/all contains -1" "type = \"file\"\npath = \"$WEIGHTS/{server}\"" "type = \"file\"\npath = \"$WEIGHTS/all\""
sed -e 's/^interval = .*/interval = "60s"/' -e 's/^scheduler = .*/scheduler = "wrr"/' -e "s|^path = .*|path = \"$WEIGHTS/{server}\"|" "$SCRATCH/kind.toml" >"$SCRATCH/file.toml"
show_output on d1 lvs-agent apply --prune "$SCRATCH/file.toml"
expect "file: all servers are up without files" wait_until 15 verdicts up
expect "file: and in" wait_until 15 both sends_to_all
weight() { on "$1" ipvsadm -Ln | awk -v server="$(address r1):80" '$1 == "->" && $2 == server { print $4 }'; }
weighs() { [ "$(weight "$1")" = "$2" ]; }
# write_weight NUMBER WEIGHT: writes NUMBER to r1's file. Within a second r1 has WEIGHT on both
# directors.
write_weight() {
  if [ -n "$1" ]; then echo "$1" >$WEIGHTS/r1; else rm $WEIGHTS/r1; fi
  expect "file: '$1' for r1" wait_until 5 both weighs "$2"
  expect_le "ms until '$1' counts" "$WAITED" 1000
}
write_weight 9 9
write_weight -1 0
write_weight 5 5
write_weight "" 1
# If the watched directory is replaced, the new one is watched.
mkdir $WEIGHTS.next
echo 7 >$WEIGHTS.next/r1
mv $WEIGHTS $WEIGHTS.former
mv $WEIGHTS.next $WEIGHTS
expect "file: '7' for r1 by another directory" wait_until 5 both weighs 7
expect_le "ms until another directory counts" "$WAITED" 2500
write_weight 3 3

# One server overrides the port and body of a service check that fails everywhere. Then all servers
# get two checks, of which the second fails.
pool() { # CHECKS OWN: the service's checks, and r1's override.
  printf '[[vip]]\nname = "web"\naddresses = ["%s"]\ninterface = "eth0"\n' "$VIP"
  printf '[[service]]\nname = "http"\nvip = "web"\nport = 80\nscheduler = "rr"\n%b\n' "$1"
  for n in 1 2 3; do printf '[[service.server]]\nname = "r%d"\naddress = "10.0.0.2%d"\n%s\n' $n $n "$([ $n = 1 ] && echo "$2")"; done
}
verdicts_are() { [ "$(status d1 '[.services[0].servers[].verdict] | join(" ")')" = "$1" ]; }
votes_say() { status d1 ".services[0].servers[] | select(.name == \"$1\") | .votes[].reason" | grep -qF -- "$2"; }
pool '[service.check]\ntype = "http"\nbody = "^nothing like it$"' 'check = { port = 7, body = "^r1$" }' >"$SCRATCH/own.toml"
show_output on d1 lvs-agent apply --prune "$SCRATCH/own.toml"
expect "own check: r1 alone is up" wait_until 15 verdicts_are "up down down"
pool '[[service.check]]\ntype = "http"\n[[service.check]]\ntype = "tcp"\nport = 9' 'check = { type = "http", port = 7 }' >"$SCRATCH/both.toml"
show_output on d1 lvs-agent apply --prune "$SCRATCH/both.toml"
expect "two checks: the reason names the one that fails" wait_until 15 votes_say r2 'check 2 (tcp): connection refused'
expect "two checks: one that fails is enough" verdicts_are "up down down"
show_output on d1 lvs-agent check "$SCRATCH/both.toml" r2
expect "the command check makes both" grep -qE '^http/r2 +10.0.0.22:80 +passed .*check 1 \(http\)' "$SCRATCH/last-output"
expect "check names the one that fails" grep -qE "^ +check 2 \(tcp\): connection refused" "$SCRATCH/last-output"
sed -i 's/^port = 9$/port = 7/' "$SCRATCH/both.toml"
show_output on d1 lvs-agent apply --prune "$SCRATCH/both.toml"
expect "two checks: a server that passes both is up" wait_until 15 verdicts_are "up up up"

# Port 7 is routed only for packets from 10.9.0.0/24 that leave by eth0 with the mark. All others go
# to the client, which drops them.
for host in d1 d2 r1 r2 r3; do
  on $host ip addr add "10.9.0.$(address $host | cut -d . -f 4)/24" dev eth0
  on $host ip rule add from 10.9.0.0/24 oif eth0 fwmark 9 ipproto tcp dport 7 lookup main pref 100
  on $host ip rule add ipproto tcp dport 7 lookup 77 pref 101
  on $host ip route add default via "$(address c)" table 77
done
OWN_WAY='type = "tcp"\nport = 7\nbind = "10.9.0.0/24"\ninterface = "eth0"'
kind way 'timeout after 500 ms in connect' "$OWN_WAY\nmark = 9" "$OWN_WAY"

# The local agent reports that a UDP server has exited, long before the next probe.
for server in r1 r2 r3; do start answer-$server on $server perl "$SCRATCH/answer.pl" $server udp,0.0.0.0,5300; done
sleep 0.5
pool '[service.check]\ntype = "udp"\ninterval = "10s"\nsteps = [{ send = "?" }, { expect = "^r[123]" }]' '' | sed 's/^port = 80$/protocol = "udp"\nport = 5300/' >"$SCRATCH/udp.toml"
show_output on d1 lvs-agent apply --prune "$SCRATCH/udp.toml"
# Wait until the verdicts of the previous check are gone.
sleep 1
expect "udp: all servers are up" wait_until 15 verdicts up
expect "udp: and in" wait-pool r1 d1 d2 --within 10
now_ms BEGUN
end answer-r1
expect "udp: a stopped server is out of rotation" wait-pool r1 d1 d2 --out --within 20
now_ms NOW
expect_le udp.isolated_ms $((NOW - BEGUN)) 100
expect "udp: the reason is reported" wait_until 5 explains 'no process listens on 10\.0\.0\.21:5300'
end answer-r2 answer-r3
