#!/bin/bash
# Of two directors with agentless servers, the survivor follows the servers' health within 10 s,
# whichever director died.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"

for server in r1 r2 r3; do
  on $server sysctl -qw net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.arp_announce=2
  on $server ip addr add "$VIP/32" dev lo
done
sed 's/^\( *\)address = "10\.0\.0\.2."/&\n\1agentless = true/' "$LVS_LAB_CLUSTER" >"$SCRATCH/agentless.toml"
form-cluster --hosts d1,d2 "$SCRATCH/agentless.toml" || give_up "no cluster of two directors"
only() { sends_to "$1" r1 && sends_to "$1" r3 && ! sends_to "$1" r2; }
has_verdict() { [ "$(status "$1" ".services[0].servers[] | select(.name == \"$2\") | .verdict")" = "$3" ]; }

# d1 is the only voter: it stays leader without d2, while d2 has no leader without d1.
for dead in d2 d1; do
  echo "== $dead dies"
  survivor=$(other $dead)
  expect "the cluster serves" wait_until 90 serves
  crash-web r1 && crash-web r3
  expect "r1 and r3 are down" wait_until 5 eval "has_verdict $survivor r1 down && has_verdict $survivor r3 down"
  power-off $dead
  start-web r1 && start-web r3 && crash-web r2
  expect "$survivor sends to the healthy servers only" wait_until 15 only "$survivor"
  expect_le "decided_without_${dead}_ms" "$WAITED" 10000
  [ $dead = d1 ] || expect "the verdict is committed" has_verdict d1 r2 down
  [ $dead = d2 ] || expect "d2 shows r2 as down without a leader" wait_until 5 has_verdict d2 r2 down
  expect "$survivor holds the VIP" wait_until 5 holds "$survivor"
  expect_eq "failed requests" "$(value failed "$(on c probe http "http://$VIP/" --every 50 --for 2)")" 0
  start-web r2
  expect "r2 returns without further delay" wait_until 4 sends_to "$survivor" r2
  power-on $dead
  # Wait for flap damping to expire before the next round.
  [ $dead = d1 ] || sleep 60
done
