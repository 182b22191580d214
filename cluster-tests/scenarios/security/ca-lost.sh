#!/bin/bash
# `ca rotate` repairs a lost CA key, and a rotation whose new key is lost. A node that was off
# meanwhile rejoins with one command. `leave --force` works without the cluster.
# lab: --timeout 900 -- two CA rotations, each of which waits a minute for absent nodes
. "$(dirname "$0")/../../lib.sh"

security() { status "$1" ".cluster.security | $2"; }
settled() { [ "$(security "$1" '.other_authorities | length')" = 0 ] && [ "$(security "$1" .rotating)" = null ]; }
in_service() { sees_reachable d1 r3 && both sends_to r3; }

# r3 is off while both directors lose the CA key and an operator follows the advice in status.
number=$(on r3 jq -r .node_id /var/lib/lvs-agent/identity.json)
power-off r3
old=$(security d1 .authority)
stop-agent d1 && stop-agent d2
for host in d1 d2; do on $host sh -c 'rm /var/lib/lvs-agent/ca-*.key'; done
start-agent d1 && start-agent d2
expect "the cluster serves without the key" wait_until 30 both sends_to r1
expect "d1 reports that the key is lost, and what to do" wait_until 60 problem d1 "ca rotate"
show_output on d1 lvs-agent ca rotate --timeout 200
expect "ca rotate ends" wait_until 60 settled d2
expect_eq "d1 and d2 have another CA" "$([ "$(security d1 .authority)" != "$old" ] && security d2 .authority)" "$(security d1 .authority)"
expect "keys rotate ends" show_output on d2 lvs-agent keys rotate --timeout 120

# r3 and the cluster no longer trust each other. One command rejoins it with its data and node ID.
power-on r3
wait_until 10 answers r3
expect "r3's status names the command to rejoin" wait_until 60 problem r3 "join SEED --token"
on r3 lvs-agent status | tail -n 4
refused "r3: join without a token" "token create" on r3 lvs-agent join 10.0.0.11
refused "r3: leave" "leave --force" on r3 lvs-agent leave
new=$(token d1)
expect "r3: join with a token" show_output on r3 lvs-agent join 10.0.0.12 --token "$new"
expect "r3 is back in service" wait_until 30 in_service
figure back_after_rotation_ms "$WAITED"
expect_eq "r3's number" "$(on r3 jq -r .node_id /var/lib/lvs-agent/identity.json)" "$number"
expect_eq "uses of the token that are left" "$(on d1 lvs-agent token list --json | jq -r '.[0].uses_left')" 1
no_problems() { [ "$(status r3 '.problems | length')" = 0 ]; }
expect "r3 has no problem any longer" wait_until 60 no_problems
stop-agent r3 && start-agent r3
expect "r3 comes back from its disk" wait_until 20 in_service

# A director starts a rotation, and loses the new key before another has fetched it.
cut d2 && expect "d1 loses sight of d2" wait_until 20 not sees_reachable d1 d2
began=$(on d1 lvs-agent ca rotate --no-wait 2>&1) || echo "$began"
stop-agent d1 --signal KILL
on d1 sh -c 'rm "$(ls -t /var/lib/lvs-agent/ca-*.key | head -n 1)"'
heal && start-agent d1
upcoming() { [ "$(security d2 '.other_authorities | length')" -gt 0 ]; }
if wait_until 20 upcoming; then
  expect "d2 reports that the next CA's key is lost" wait_until 60 problem d2 "ca rotate"
  show_output on d2 lvs-agent ca rotate --no-wait
  replaced() { settled d2 && [ "$(status d2 '.nodes[] | select(.name == "r1") | .certificate_expires_unix_s')" != null ]; }
  expect "the second rotation ends" wait_until 150 replaced
else
  figure rotation_not_begun 1
fi
expect "the cluster accepts a configuration change" on d2 lvs-agent apply "$LVS_LAB_CLUSTER"

# Leave without contacting the cluster.
expect "r2 leaves by force" show_output on r2 lvs-agent leave --force --yes
expect "the output names the remaining step" grep -q "node remove r2" "$SCRATCH/last-output"
expect "the VIP is off lo of r2" wait_until 5 not vip_on_lo r2
expect "no key is left on r2" on r2 sh -c '! ls /var/lib/lvs-agent/*.key'
expect "the cluster still counts r2" knows d2 r2
expect "r2 is removed on a director" on d2 lvs-agent node remove r2 --yes
