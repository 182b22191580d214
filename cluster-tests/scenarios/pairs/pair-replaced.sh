#!/bin/bash
# A pair from files becomes whole without a command after damage to any file of its data, after new
# addresses for both nodes, and after its voter is replaced under a new name.
# lab: --cluster none --real-servers 1
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/enrol.sh"
. "$(dirname "$0")/../../lib/pair.sh"

DATA=/var/lib/lvs-agent
has_partner() { [ "$(status "$1" '"\(.cluster.id) \(.cluster.quorum) \([.nodes[].reachable])"')" = "$id true [true,true]" ]; }
expect_whole() { POLL=1 expect "$1" wait_until 40 both has_partner; }

floating_file >"$SCRATCH/cluster.toml"
give_files d1 d2
start-agent d1 d2 && pair_is_whole
id=$(cluster_id d1)

echo "== Both nodes are renumbered"
both stop-agent
for n in 1 2; do
  on d$n ip -4 addr flush dev eth0 && on d$n ip addr add 10.0.0.5$n/24 dev eth0
  on d$n sed -i 's/10\.0\.0\.1/10.0.0.5/g' /etc/lvs-agent/agent.toml
done
start-agent d1 d2
expect_whole "they find each other"

echo "== Damaged data"
zero() { on "$1" sh -c "cd $DATA && for file in $2; do [ ! -f \$file ] || dd if=/dev/zero of=\$file bs=\$(stat -c %s \$file) count=1 conv=notrunc status=none; done"; }
has_text() { on "$1" sh -c "cd $DATA && for file in $2; do grep -q '[[:alnum:]]' \$file || exit; done"; }
for files in 'session-*' node.crt trusted.crt 'ca-*.key'; do
  for host in d1 d2; do
    stop-agent $host && zero $host "$files" && start-agent $host
    expect_whole "$host is back after zeroes in $files"
    POLL=1 expect "that is rebuilt" wait_until 20 has_text $host "$files"
    pair_is_whole
  done
done
for file in raft.redb identity.json; do
  stop-agent d2 && on d2 truncate -s 0 $DATA/$file && start-agent d2
  expect_whole "d2 is back after an empty $file"
done
expect "its files are kept" on d2 test -s $DATA/former/2/raft.redb
stop-agent d2 && zero d2 node.key && start-agent d2
expect_whole "d2 is back after zeroes in its key"

echo "== The voter is replaced under a new name"
lost=$(voter d1)
wipe "$lost" && on "$lost" sed -i '1i node = "new"' /etc/lvs-agent/agent.toml && start-agent "$lost"
survivor=$(other "$lost")
POLL=1 expect "the old name goes" wait_until 40 not knows "$survivor" "$lost"
expect_whole "it joins"
sleep 3 && power-off "$survivor"
expect "it can hold the VIP" wait_until 10 holds "$lost"
