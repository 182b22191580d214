#!/bin/bash
# Two directors with the same files form one cluster, and say what keeps them from it. Either returns
# after a loss of its data without disturbing the other, and so do both.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/enrol.sh"

sed 's/^weight = 1/agentless = true/; s/^port = 80/port = [7, 80]/; s/^path = .*/&\nport = 80/
  s/^interface = .*/&\nvrrp = { vrid = 51, interval = "100ms", priorities = { d1 = 100, d2 = 120 } }/' \
  "$LVS_LAB_CLUSTER" >"$SCRATCH/cluster.toml"
direct_routing "$VIP"
give_files d1 d2
on d2 sysctl -qw net.ipv4.ip_nonlocal_bind=1

echo "== mistakes in the files"
start-agent d1
sleep 30
expect_waiting "alone, the first director keeps waiting" d1 '10.0.0.12:7400 .no answer.*lvs-agent init'
put_file d2 enrol.secret <<<changeme
start-agent d2
expect_waiting "a weak secret is refused" d2 'too weak'
put_file d2 enrol.secret 644 <<<"$SECRET"
expect_waiting "a world-readable secret is refused" d2 'mode 0644'
put_file d2 enrol.secret <<<"x$SECRET"
sleep 40
expect_waiting "another secret is named" d1 'another secret'
put_file d2 enrol.secret 640 <<<"$SECRET"
expect_cluster "the corrected secret gives one cluster" d1 d2
expect "it serves" wait_until 15 eval 'serves && holds d2 && serves_client'
id=$(cluster_id d1)

echo "== a member's secret changes"
put_file d2 enrol.secret <<<changeme
POLL=1 expect "an unusable one is reported" wait_until 10 problem d1 'too weak'
put_file d2 enrol.secret <<<CHANGE-ME-to-a-long-random-secret-value
POLL=1 expect "another one is reported" wait_until 10 problem d1 'secret differs'
put_file d1 enrol.secret <<<CHANGE-ME-to-a-long-random-secret-value
POLL=1 expect "a shared placeholder is reported" wait_until 10 problem d1 'may be weak'
for host in d1 d2; do put_file $host enrol.secret <<<"$SECRET"; done
POLL=1 expect "the warning ends" wait_until 15 not problem d1 secret

echo "== the only voter is wiped"
expect_eq voters "$(status d2 '.cluster.voters | join(" ")')" d1
on d1 lvs-agent node label d1 rack=a >/dev/null
sleep 1
cut d1 d2 && wipe d1 && start-agent d1
sleep 10
expect_waiting "cut off, it founds nothing" d1 10.0.0.12
expect_eq "the survivor's quorum while it has no proof" "$(status d2 .cluster.quorum)" false
traffic 90
start connections on c probe tcp "$VIP:7" --connections 4 --every 200 --for 90
heal
expect_cluster "it returns" d1 d2

echo "== and again at once, in maintenance"
expect "maintenance begins" show_output on d2 lvs-agent maintenance on d1
wipe d1 && start-agent d1
expect_cluster "it returns again" d1 d2
undisturbed
end connections && collect connections
expect_eq "surviving connections" "$(value alive "$LINE")" 4
expect_eq "cluster, label and maintenance" \
  "$(status d1 '"\(.cluster.id) \(.nodes[0] | "\(.labels.rack) \(.maintenance_since_unix_s > 0)")"')" "$id a true"
on d1 lvs-agent maintenance off >/dev/null

echo "== the holder is wiped"
sleep 3
wipe d2 && start-agent d2
expect_cluster "the holder returns" d1 d2
expect "its priority gets it the VIP back" wait_until 30 eval 'serves && holds d2 && serves_client'

echo "== both are wiped"
wipe d1 d2 && start-agent d2
expect_waiting "the second waits for the first" d2 10.0.0.11
start-agent d1
expect_cluster "both return" d1 d2
expect "they serve" wait_until 15 eval 'serves && serves_client'
POLL=1 expect "health is OK" wait_until 20 on d1 lvs-agent health

echo "== the founder is wiped before the other has the state"
wipe d1 d2
start-agent d2 && sleep 0.5 && start-agent d1
wait_until 15 on d1 test -e /var/lib/lvs-agent/identity.json
# Only Raft's connections come from d1.
on d1 ip rule add ipproto tcp dport 7400 prohibit
wait_until 15 on d2 test -e /var/lib/lvs-agent/identity.json || give_up "d2 is not admitted"
wipe d1 && stop-agent d2
on d1 ip rule del ipproto tcp dport 7400 prohibit
start-agent d1 d2
expect_cluster "they start over" d1 d2
expect "d2 has said so" logged 'enrolling again' d2
expect "no log has the secret or a token" not grep -rF -e "$SECRET" -e lvs1_ "$LVS_LAB_LOG"
