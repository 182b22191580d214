#!/bin/bash
# More servers are silent than the agent may open files. Their probes leave descriptors for Raft and
# the admin socket.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"

ulimit -n 256
{
  printf '[[vip]]\nname = "web"\naddresses = ["%s"]\ninterface = "eth0"\n' "$VIP"
  printf '[[service]]\nname = "many"\nvip = "web"\nport = 80\nforward = "nat"\n'
  printf '[service.check]\ntype = "tcp"\ninterval = "5s"\ntimeout = "5s"\n'
  for port in {2001..2300}; do
    printf '[[service.server]]\nname = "s%d"\naddress = "%s"\nport = %d\n' "$port" "$(address r1)" "$port"
  done
} >"$SCRATCH/many.toml"
on r1 nft 'table inet test { chain in { type filter hook input priority 0; tcp dport > 2000 drop; }; }'
head -n 4 "$SCRATCH/many.toml" >"$SCRATCH/vip.toml"
form-cluster --hosts d1,d2 "$SCRATCH/vip.toml" >/dev/null || give_up "no cluster"
on d1 lvs-agent apply --yes "$SCRATCH/many.toml" >/dev/null 2>&1 || give_up "the servers are not applied"
most=0
for _ in {1..8}; do
  sleep 1
  for pid in $(agent-pids d1 | grep -oE '[0-9]+'); do
    open=(/proc/"$pid"/fd/*)
    most=$((${#open[@]} > most ? ${#open[@]} : most))
  done
done
expect_ge busy_descriptors $most 128
expect_le open_descriptors $most 240
expect "a change is committed" show_output on d2 lvs-agent node label d1 rack=a
expect "no descriptor was missing" not logged "[Tt]oo many open files" d1 d2
