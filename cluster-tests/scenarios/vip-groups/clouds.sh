#!/bin/bash
# The move scripts of examples/clouds, against a mock on the lab's LAN: addresses follow the active
# director, API errors and timeouts appear in `status` and are retried, a move that is still under way
# does not win over a later one, and no secret reaches a command line or a log.
# lab: --cluster none --alone --real-servers 1 --timeout 600 --packages /usr/bin/aws:awscli -- each call of the AWS CLI starts Python
. "$(dirname "$0")/../../lib.sh"

EXAMPLES=$(readlink -f "$(dirname "$0")/../../../examples/clouds")
CLOUD=$SCRATCH/cloud MOCK=http://10.0.0.10:8080
mkdir "$CLOUD"
on c /usr/bin/python3 "$(dirname "$0")/../../lib/cloud-mock.py" 10.0.0.10 8080 "$CLOUD" 2>"$LVS_LAB_LOG/mock.log" &
wait_until 10 test -e "$CLOUD/requests" || give_up "the mock does not start"

echo 'lvs-check:x:963:964::/:/usr/sbin/nologin' >>/etc/passwd
# put HOST FILE MODE: writes its input below /etc/lvs-agent.
put() { on "$1" install -D -g 964 -m "$3" /dev/stdin "/etc/lvs-agent/$2"; }
# settings EXAMPLE LINE…: the example, with the lines that override it.
settings() { cat "$EXAMPLES/$1" && printf '%s\n' "${@:2}"; }
for host in d1 d2; do
  on $host chmod 755 /etc/lvs-agent
  sed -e '/^roles/d; /^address/d' -e 's/"public"/"floating"/; s/"30s"/"15s"/' "$EXAMPLES/agent.toml" | on $host sh -c 'cat >>/etc/lvs-agent/agent.toml'
  setting $host '[[notify]]' 'move_script = "aws-address"' 'vips = ["elastic", "private"]' 'timeout = "30s"'
  for script in aws-address hetzner-floating-ip; do put $host checks/$script 755 <"$EXAMPLES/$script"; done
  echo dummy-hetzner-token | put $host clouds/hetzner.token 640
  printf '%s\n' '[default]' aws_access_key_id=DUMMYACCESSKEY aws_secret_access_key=dummy-aws-secret | put $host clouds/aws.credentials 640
  settings hetzner.conf "ENDPOINT=$MOCK/v1" "SERVER_ID=${host#d}" | put $host clouds/floating.conf 644
  aws=("ENDPOINT=$MOCK" AWS_EC2_METADATA_DISABLED=true AWS_SHARED_CREDENTIALS_FILE=/etc/lvs-agent/clouds/aws.credentials "NETWORK_INTERFACE_ID=eni-$host")
  settings aws.conf "${aws[@]}" ALLOCATION_ID=eipalloc-1 | put $host clouds/elastic.conf 644
  settings aws.conf "${aws[@]}" ALLOCATION_ID=eipalloc-2 PRIVATE_ADDRESS=10.0.0.100 | put $host clouds/private.conf 644
done
printf '[[vip]]\nname = "%s"\naddresses = []\nprefer = ["d1", "d2"]\n' floating elastic private >"$SCRATCH/cluster.toml"
form-cluster "$SCRATCH/cluster.toml" || give_up "no cluster"

POLL=0.5
active() { status r1 ".vips[] | select(.name == \"$1\") | .holder"; }
move() { on "$2" lvs-agent switchover "$1" --to "$2" >/dev/null || give_up "$1 does not move to $2"; }
owner_is() { [ "$(cat "$CLOUD/$1" 2>/dev/null)" = "$2" ]; }
all_at() { owner_is floating "${1#d}" && owner_is eipalloc-1 "eni-$1 primary" && owner_is private "eni-$1" && owner_is eipalloc-2 "eni-$1 10.0.0.100"; }
reports() { status "$1" '.problems[]' | grep -E -- "$2"; }
is_quiet() { [ -z "$(problems "$1")" ]; }

for group in floating elastic private; do [ "$(active $group)" = d1 ] || move $group d1; done
expect "d1 claims all addresses" wait_until 20 all_at d1
expect "status has no problem" wait_until 10 is_quiet d1

echo "== Hetzner fails"
echo denied >"$CLOUD/hetzner.fault"
: >"$CLOUD/requests"
move floating d2
expect "status shows the API's error" wait_until 5 reports d2 'floating IP 7654321: unauthorized'
echo gateway >"$CLOUD/hetzner.fault"
expect "and a response that is not JSON" wait_until 10 reports d2 'did not respond with an action'
echo action >"$CLOUD/hetzner.fault"
expect "and an action that fails later" wait_until 15 reports d2 action_failed
expect "the script names a missing tool" grep -q '^curl is not installed' <<<"$(PATH=/nowhere /bin/sh "$EXAMPLES/hetzner-floating-ip" INSTANCE floating MASTER)"
for script in aws-address hetzner-floating-ip; do
  refused "$script with only arguments" 'LVS_VIP is not set' on d1 /etc/lvs-agent/checks/$script INSTANCE ../none MASTER
done
rm "$CLOUD/hetzner.fault"
expect "a retry moves the address" wait_until 20 owner_is floating 2
expect "the problem ends" wait_until 5 is_quiet d2
expect "the former director has sent nothing" not grep -q '^10.0.0.11 ' "$CLOUD/requests"

echo "== Hetzner is slow"
echo 4 >"$CLOUD/hetzner.delay"
: >"$CLOUD/floating.owners"
move floating d1
wait_until 5 grep -q '^10.0.0.11 hetzner 201' "$CLOUD/requests" && echo 0 >"$CLOUD/hetzner.delay"
move floating d2
expect "the overtaken action completes" wait_until 10 grep -q 1 "$CLOUD/floating.owners"
expect "the active director has waited for its lock" grep -q '^10.0.0.12 hetzner 423' "$CLOUD/requests"
expect "and gets the address back" wait_until 15 owner_is floating 2
# Within a second of that call, d1 would repeat its own at once, and show that error instead.
sleep 1.5
echo 17 >"$CLOUD/hetzner.delay"
move floating d1
wait_until 20 reports d1 'timed out|timeout' || verdict no "status does not show the agent's timeout"
echo 0 >"$CLOUD/hetzner.delay"
expect "an action that outlasts the timeout is retried" wait_until 15 eval 'owner_is floating 1 && is_quiet d1'

echo "== EC2 fails"
echo denied >"$CLOUD/ec2.fault"
move elastic d2
expect "status shows the API's error" wait_until 5 reports d2 UnauthorizedOperation
echo hang >"$CLOUD/ec2.fault"
POLL=2 expect "and that it does not respond" wait_until 20 reports d2 'Read timeout'
rm "$CLOUD/ec2.fault"
expect "a retry moves the Elastic IP" wait_until 30 owner_is eipalloc-1 'eni-d2 primary'

echo "== the active director loses power, and EC2 is slow"
echo 2 >"$CLOUD/ec2.delay"
: >"$CLOUD/requests"
power-off d1
expect "d2 claims all addresses" wait_until 20 all_at d2
expect "it has waited for the private address before it used it" not grep ' ec2 400 ' "$CLOUD/requests"

expect "no secret was on a command line" not test -e "$CLOUD/leaked"
expect "or is in a log" not grep -E 'dummy-(hetzner-token|aws-secret)' "$LVS_LAB_LOG"/*.agent.log
