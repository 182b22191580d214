#!/bin/bash
# 2,000 servers do not respond, so each checker has about that many probes waiting for their
# timeout. Measures how soon another agentless server is ejected when its web server crashes.
# lab: --memory 2048 --timeout 1800 --rarely -- three checkers probe 2,000 servers continuously
. "$(dirname "$0")/../../lib.sh"

# Their addresses are routed to r1, which drops the packets.
SILENT=2000 RUNS=5
on r1 ip route add blackhole 10.1.0.0/16
for host in d1 d2 r2 r3; do on $host ip route add 10.1.0.0/16 via 10.0.0.21; done
{
  sed 's/^address = "10.0.0.22"/&\nagentless = true/' "$LVS_LAB_CLUSTER"
  # With a timeout close to the interval, nearly all probes are in flight at any time.
  printf '%s\n' '[[service]]' 'name = "silent"' 'vip = "web"' 'port = 81' 'forward = "nat"' 'source_nat = true' \
    '[service.check]' 'type = "tcp"' 'interval = "5s"' 'timeout = "4500ms"'
  for ((n = 0; n < SILENT; n++)); do
    printf '[[service.server]]\nname = "m%d"\naddress = "10.1.%d.%d"\nport = 80\nagentless = true\n' $n $((n / 250)) $((n % 250 + 1))
  done
} >"$SCRATCH/silent.toml"
lvs-agent realserver-script --os linux --vip "$VIP" >"$SCRATCH/lvs_real"
stop-agent r2 && on r2 sh "$SCRATCH/lvs_real" start >/dev/null
on d1 lvs-agent apply --prune "$SCRATCH/silent.toml" >"$SCRATCH/last-output" 2>&1 || { cat "$SCRATCH/last-output" && give_up "it is not applied"; }
found_down() { [ "$(status d1 '[.services[] | select(.name == "silent").servers[] | select(.verdict == "down")] | length')" = $SILENT ]; }
POLL=1 expect "all unresponsive servers are down" wait_until 60 found_down
# syn_sent HOST: counts connections in SYN_SENT.
syn_sent() { on "$1" awk '$4 == "02"' /proc/net/tcp | wc -l; }
expect_ge "d1.probes_under_way" "$(syn_sent d1)" $((SILENT / 2))

times=()
for ((run = 0; run < RUNS; run++)); do
  wait_until 90 serves || give_up "r2 does not come back"
  sleep "$((20 + run)).$((run * 2))37"
  now_ms begun
  crash-web r2
  wait-pool r2 d1 d2 --out --within 20 >/dev/null || give_up "r2 stays in"
  now_ms now
  times+=($((now - begun)))
  start-web r2
done
figure isolated_ms "${times[*]}"
expect_le isolated_ms_max "$(printf '%s\n' "${times[@]}" | sort -n | tail -n 1)" 1200
