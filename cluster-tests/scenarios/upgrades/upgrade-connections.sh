#!/bin/bash
# Open connections survive the upgrade of the directors from d68edf08, without [ipvs.sync] and with an
# empty one. Once it is finished, both relay, and the default survives a power loss.
# lab: --cluster none --alone --real-servers 1 --released d68edf08 --packages nft:nftables
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/open.sh"
. "$(dirname "$0")/../../lib/services.sh"
. "$(dirname "$0")/../../lib/sync.sh"
OLD_PROGRAM=$LVS_LAB_RELEASED_d68edf08
. "$(dirname "$0")/../../lib/two-builds.sh"

is_back() { [ "$(status "$1" '.cluster.quorum and all(.nodes[]; .reachable)')" = true ] && settled && all_fit; }
ln -sfn "${BUILD[old]}" /run/lvs-agent/program
for table in '[ipvs.sync]' ''; do
  echo "== With '$table'"
  { echo "$table" && group "$VIP" && service http "addresses = [\"$VIP\"]" 'port = 80' 'check = { type = "tcp" }' && server r1; } >"$SCRATCH/cluster.toml"
  for host in d1 d2 r1; do install_on $host old; done
  form-cluster "$SCRATCH/cluster.toml" || give_up "no cluster"
  active=$(holder) && standby=$(other "$active")
  opened "$VIP:80"
  start idle on c probe tcp "$VIP:80" --every 25000 --for 27
  for host in r1 "$standby" "$active"; do
    install_on "$host" new && stop-agent "$host" && start-agent "$host"
    wait_until 30 is_back "$host" || give_up "$host is not back"
  done
  expect_eq "multicast daemons before the finish" "$(both on ipvsadm -L --daemon | grep -c mcast=eth0)" $((${#table} ? 4 : 0))
  mark
  expect "the upgrade is finished" show_output on d1 lvs-agent upgrade finish
  expect "both directors relay" wait_until 5 both relays
  active=$(holder)
  expect "the standby copies the connections" wait_until 5 learned "$(other "$active")"
  survived upgrade 300
  if [ -z "$table" ]; then
    opened "$VIP:80" && sleep 3
    power-off "$active"
    survived power_loss 700
  fi
  collect idle
  expect_eq "the idle connection" "$(value end "$LINE") $(value echoed "$LINE")" "alive 2"
  [ -z "$table" ] || forget_all
done
