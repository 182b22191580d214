#!/bin/bash
# A cluster file with the maximum number of services and servers is applied, reaches both kernels,
# is exported and survives a worker restart. One more service is rejected with the limit and the
# count.
# lab: --time real --cluster none --real-servers 1 --memory 6144 --timeout 900 --rarely -- it installs about 330,000 IPVS entries
. "$(dirname "$0")/../../lib.sh"

SERVICES=${SERVICES:-65536} SERVERS=${SERVERS:-4}
# file SERVICES WEIGHT: services alternate between two addresses. WEIGHT applies to one server of
# the sixth service.
file() {
  printf '[[vip]]\nname = "web"\naddresses = ["%s", "10.0.0.101"]\ninterface = "eth0"\n' "$VIP"
  awk -v services="$1" -v servers="$SERVERS" -v weight="$2" -v vip="$VIP" 'BEGIN {
    for (n = 0; n < services; n++) {
      printf "[[service]]\nname = \"s%d\"\nvip = \"web\"\naddresses = [\"%s\"]\nport = %d\n", n, n % 2 ? "10.0.0.101" : vip, 1 + int(n / 2)
      for (m = 1; m <= servers; m++)
        printf "[[service.server]]\nname = \"m%d\"\naddress = \"10.0.1.%d\"\nagentless = true\nweight = %d\n", m, m, n == 5 && m == 1 ? weight : 1
    }
  }'
}
vips_alone >"$SCRATCH/none.toml"
form-cluster --hosts d1,d2 "$SCRATCH/none.toml" || give_up "no cluster of two directors"
leader() { status d1 .cluster.leader; }
led=$(leader)

file "$SERVICES" 1 >"$SCRATCH/full.toml"
figure file_bytes "$(stat -c %s "$SCRATCH/full.toml")"
now_ms begun
on d1 lvs-agent apply "$SCRATCH/full.toml" >"$SCRATCH/applied" || give_up "it is not applied"
now_ms returned
figure apply_ms $((returned - begun))
expect "apply prints a summary of the changes" [ "$(wc -l <"$SCRATCH/applied")" -lt 1100 ]
entries() { [ "$(on "$1" grep -c '^  -> ' /proc/net/ip_vs)" = $((SERVICES * SERVERS + 1)) ]; }
# Check the last service first: counting all entries occupies the guest's only CPU for seconds.
has_last() { on "$1" ipvsadm -Ln -t "10.0.0.101:$((SERVICES / 2))" 2>&1 | grep -qF "10.0.1.$SERVERS:"; }
full() { has_last d1 && has_last d2 && entries d1 && entries d2; }
POLL=2 expect "both directors have all of it" wait_until 300 full
now_ms filled
figure full_ms $((filled - begun))

now_ms begun
on d1 lvs-agent status >"$SCRATCH/status"
now_ms returned
expect_le status_ms $((returned - begun)) 5000
expect "status counts the servers and does not list them" grep -qE "$SERVICES services, [0-9]+ of $((SERVICES * SERVERS)) servers in rotation" "$SCRATCH/status"
figure status_lines "$(wc -l <"$SCRATCH/status")"
expect_eq "servers of one service that is asked for" "$(on d1 lvs-agent status --service s4711 --json | jq '.services[0].servers | length')" "$SERVERS"

file "$SERVICES" 7 >"$SCRATCH/weight.toml"
weighs() { on d2 ipvsadm -Ln -t "10.0.0.101:3" | grep -q "10.0.1.1:3 .*Route *7 "; }
now_ms begun
on d1 lvs-agent apply "$SCRATCH/weight.toml" >/dev/null
now_ms returned
POLL=0.05 expect "another weight is in the other director's kernel" wait_until 30 weighs
now_ms filled
figure weight_apply_ms $((returned - begun))
figure weight_after_apply_ms $((filled - returned))

on d2 lvs-agent export >"$SCRATCH/exported.toml"
expect "what is exported changes nothing" on d1 lvs-agent plan --exit-code "$SCRATCH/exported.toml"
file $((SERVICES + 1)) 1 >"$SCRATCH/more.toml"
if [ "$SERVICES" = 65536 ]; then
  expect "one more is refused with limit and number" grep -q "there are 65537 services: 65536 at most" <(on d1 lvs-agent plan "$SCRATCH/more.toml" 2>&1)
fi
expect_eq "the leader since the beginning" "$(leader)" "$led"

spent_ms() { local pid && pid=$(agent-pids "$1" | awk '$1 == "worker" { print $2 }') && awk '{ print ($14 + $15) * 10 }' "/proc/$pid/stat"; }
sleep 10
now_ms begun
spent=$(spent_ms d1)
sleep 60
spent=$(($(spent_ms d1) - spent))
now_ms now
figure at_rest_ms_per_s $((spent * 1000 / (now - begun)))
figure worker_mb "$(awk '/VmRSS/ { print int($2 / 1024) }' "/proc/$(agent-pids d1 | awk '$1 == "worker" { print $2 }')/status")"

pid=$(agent-pids d2 | awk '$1 == "worker" { print $2 }')
kill -9 "$pid"
now_ms begun
restarted() { [ "$(status d2 .counts.servers)" = $((SERVICES * SERVERS)) ] && [ "$(agent-pids d2 | awk '$1 == "worker" { print $2 }')" != "$pid" ]; }
POLL=0.5 expect "the worker of d2 is back with the whole configuration" wait_until 60 restarted
now_ms now
figure restart_ms $((now - begun))
