#!/bin/bash
# The active director is the last to run its script and its hooks for MASTER: after a split, a pause,
# a late call, and a split in which the other director lost power. Nothing is repeated without cause.
# lab: --cluster none --real-servers 1
. "$(dirname "$0")/../../lib.sh"

CLAIMS=$SCRATCH/claims
mkdir -m 777 "$CLAIMS" && chmod 755 "$SCRATCH"
# The script and two hooks each stand for an API in which the last call wins.
KINDS=(script hook concurrent)
claim() { echo "sleep \$(cat $CLAIMS/$1.seconds); echo $1 >>$CLAIMS/$2"; } # HOST KIND
takes() { echo "$2" >"$CLAIMS/$1.seconds"; }                               # HOST SECONDS
for host in d1 d2; do
  takes $host 0.5
  on $host chmod 755 /etc/lvs-agent
  printf '%s\n' '#!/bin/sh' '[ "$3" = MASTER ] || exit 0' "$(claim $host script)" | on $host install -D -m 755 /dev/stdin /etc/lvs-agent/checks/claim
  setting $host '[scripts]' 'user = "nobody"' '[[notify]]' 'move_script = "claim"' 'timeout = "30s"' \
    '[[hook]]' 'vip = "public"' "on_master = '$(claim $host hook)'" \
    '[[hook]]' 'vip = "public"' "on_master = '$(claim $host concurrent)'" 'like_keepalived = true'
done
forget() { local kind && for kind in "${KINDS[@]}"; do install -m 666 /dev/null "$CLAIMS/$kind"; done; }
forget
printf '%s\n' '[[vip]]' 'name = "public"' 'addresses = []' 'interface = "eth0"' \
  'vrrp = { vrid = 51, priorities = { d1 = 100, d2 = 100 }, peers = ["10.0.0.11", "10.0.0.12"] }' >"$SCRATCH/cluster.toml"
form-cluster --hosts d1,d2 "$SCRATCH/cluster.toml" || give_up "no cluster"

active() { status d1 '.vips[0].holder'; }
move_to() { [ "$(active)" = "$1" ] || on "$1" lvs-agent switchover public --to "$1" >/dev/null || give_up "no switchover"; }
expect_active_is_last() {
  local kind
  sleep 12
  for kind in "${KINDS[@]}"; do expect_eq "$1: the last claim of the $kind" "$(tail -n 1 "$CLAIMS/$kind")" "$(active)"; done
}
expect_claims() { # WHAT HOSTS
  local kind
  sleep 12
  for kind in "${KINDS[@]}"; do expect_eq "$1: the claims of the $kind" "$(xargs <"$CLAIMS/$kind")" "$2"; done
}
sleep 10
# With equal priorities, the higher address survives a split.
move_to d2 && sleep 5

for seconds in 3.8 4.2 4.6 6.1; do
  cut d1 d2 && sleep $seconds && heal
  expect_active_is_last "apart for $seconds s"
done
pause_machines 4.2 d2
expect_active_is_last "a pause"

echo "== A late call"
move_to d2 && sleep 5
takes d1 6
move_to d1 && sleep 2 && move_to d2
expect_active_is_last "a late call"
takes d1 0.5

echo "== The standby loses power after its claim"
cut d1 d2 && sleep 15
power-off d1 && heal && power-on d1
sleep 10
expect_active_is_last "a power loss"

echo "== Ordinary moves and restarts"
move_to d2 && sleep 5
forget && move_to d1
expect_claims "a switchover" d1
forget && power-off d2 && sleep 5 && power-on d2
expect_claims "the standby's reboot" ""
forget && power-off d1 && sleep 10 && power-on d1
expect_claims "a failover and the return" d2
