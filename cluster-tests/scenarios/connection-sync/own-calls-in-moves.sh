#!/bin/bash
# Three directors are the real servers too. While the holder withdraws, no call to the VIP fails on
# the one that succeeds it, nor on the one that only prepares to.
# lab: --cluster none --real-servers 1 --packages nft:nftables
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"

MACHINES=(d1 d2 r1)
for host in "${MACHINES[@]}"; do set_roles "$host" 'director", "real-server'; done
for host in d1 d2; do start web-$host on $host web $host 80; done
group "$VIP" >"$SCRATCH/cluster.toml"
form-cluster "$SCRATCH/cluster.toml" || give_up "no cluster"
applied services < <(
  group "$VIP" && service http "addresses = [\"$VIP\"]" 'port = 80' 'check = { type = "tcp" }'
  for host in "${MACHINES[@]}"; do server "$host"; done
)
for host in c "${MACHINES[@]}"; do delay "$host" 2; done
active=$(holder)
mapfile -t callers < <(printf '%s\n' c "${MACHINES[@]}" | grep -vx "$active")
for host in "${callers[@]}"; do start "$host" on "$host" probe http "http://$VIP/" --every 20 --for 8 --timeout 900; done
sleep 0.5
expect "the holder withdraws" show_output on "$active" lvs-agent withdraw --yes
for host in "${callers[@]}"; do
  collect "$host"
  expect_eq "failed calls on $host" "$(value failed "$LINE")" 0
done
