#!/bin/bash
# The active director commits no nftables transaction while it holds its VIPs, so listing a large
# firewall takes as long there as on the standby.
# lab: --time real --kernel none --cluster none --packages nft:nftables,iptables-nft:iptables
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/phases.sh"
. "$(dirname "$0")/../../lib/nftables.sh"

for host in d1 d2; do add_v6_address $host; done
vips_alone | sed "s/\"$VIP\"/&, \"2001:db8::100\"/" >"$SCRATCH/rules.toml"
# The longer lease of `wan` keeps the VIP in place on a busy machine.
setting d1 'timing = "wan"'
start-agent d1 d2 && wait_until 20 both answers || give_up "the agents do not start"
on d1 lvs-agent init >/dev/null && stagger d2 && on d2 lvs-agent join 10.0.0.11 --token "$(token d1 --roles director)" >/dev/null &&
  on d1 lvs-agent apply "$SCRATCH/rules.toml" >/dev/null || give_up "no cluster"
wait_until 60 held || give_up "the VIP is unheld"
sleep 5
active=$(holder) standby=$(other "$(holder)")

{
  echo 'table inet firewall { set blocked { type ipv4_addr; elements = {'
  seq 0 99999 | awk '{ printf "100.%d.%d.%d,\n", 64 + $1 / 65536, $1 / 256 % 256, $1 % 256 }'
  echo '}; }; }'
} >"$SCRATCH/set.nft"
{
  printf '*filter\n:blocked - [0:0]\n'
  seq 0 19999 | awk '{ printf "-A blocked -s 100.64.%d.%d -j DROP\n", $1 / 256, $1 % 256 }'
  echo COMMIT
} >"$SCRATCH/rules.iptables"

# compare NAME CMD…: runs the command five times on each director in turn.
compare() {
  local before role begun ended failed=0
  before=$(generation "$active")
  for _ in 1 2 3 4 5; do
    for role in active standby; do
      now_ms begun
      on "${!role}" timeout 20 "${@:2}" >/dev/null || failed=$((failed + 1))
      now_ms ended
      keep "$1_${role}_ms" $((ended - begun)) >/dev/null
    done
  done
  expect_eq "$1: failed runs" $failed 0
  expect_eq "$1: transactions on the active director meanwhile" $(($(generation "$active") - before)) 0
  summary "$1_active_ms" - -
  summary "$1_standby_ms" - -
}
load_set() { on "$1" nft -f "$SCRATCH/set.nft"; }
drop_set() { on "$1" nft delete table inet firewall; }
load_rules() { on "$1" iptables-nft-restore "$SCRATCH/rules.iptables"; }

both load_set || give_up "the set is not loaded"
compare nft_list nft list ruleset
both drop_set && both load_rules || give_up "the rules are not loaded"
compare iptables_save iptables-nft-save
expect "the VIP has stayed on $active" holds "$active"
expect "and has its fence" has_fence "$active"
echo "the standby was $standby"
