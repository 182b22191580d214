#!/bin/bash
# Idle nodes with a checked service stay within bounds for wake-ups and bytes after faults, and with
# --long also before. Prints the traffic by kind of message.
# lab: --gate --real-servers 4 --packages nft:nftables
. "$(dirname "$0")/../../lib.sh"

# One period of gossip's background rounds.
SPAN=20
# The active director, and a real server that does not vote.
declare -A NODE=([director]=$(holder) [server]=$(status d1 'first(.nodes[] | select(.voter | not) | .name)'))
# A server checks up to two others. With gossip at its full rate, all four bounds fail.
declare -A MAX_WAKEUPS=([director]=115 [server]=75) MAX_KBIT=([director]=135 [server]=50)

# The counters omit Ethernet headers, ARP and path probes. The total has them.
count_kinds() {
  on "$1" nft -f - <<'END'
table ip kinds
delete table ip kinds
table ip kinds {
  chain sent {
    type filter hook postrouting priority 0
    oif lo accept
    udp dport 7400 ip length < 200 counter accept comment "pings"
    udp dport 7400 counter accept comment "exchanges"
    udp dport 7401 counter accept comment "leases"
    tcp dport 7400 counter accept comment "raft"
    tcp sport 7400 counter accept comment "raft"
    tcp dport 80 counter accept comment "probes"
    tcp sport 80 counter accept comment "responses_to_probes"
    counter comment "other"
  }
}
END
}
kinds() {
  on "$1" nft list table ip kinds | sed -n 's/.* bytes \([0-9]*\) .*"\(.*\)"/\2 \1/p' |
    awk -v span=$SPAN '{ bytes[$1] += $2 } END { for (kind in bytes) printf "%s=%.1f\n", kind, bytes[kind] * 8 / 1000 / span }' | sort | xargs
}
sent() { cat "/sys/class/net/$1-0/statistics/rx_bytes"; }
# switches HOST: the wake-ups of each thread so far. A thread may end while it is read.
switches() {
  local pid
  for pid in $(agent-pids "$1" | cut -d ' ' -f 2); do grep -sH ^voluntary_ctxt /proc/"$pid"/task/*/status; done
}
wakeups_since() { switches "$1" | awk 'NR == FNR { before[$1] = $2; next } { sum += $2 - before[$1] } END { print sum }' "$SCRATCH/$1" -; }

at_rest() { # WHEN
  local class host
  declare -A bytes=()
  sleep 5
  for host in "${NODE[@]}"; do
    count_kinds "$host" || give_up "no counters on $host"
    switches "$host" >"$SCRATCH/$host"
    bytes[$host]=$(sent "$host")
  done
  mark
  sleep $SPAN
  for class in director server; do
    host=${NODE[$class]}
    expect_le "$1.$class.wakeups_per_s" $(($(wakeups_since "$host") / SPAN)) "${MAX_WAKEUPS[$class]}"
    expect_le "$1.$class.sent_kbit_per_s" $((($(sent "$host") - bytes[$host]) * 8 / 1000 / SPAN)) "${MAX_KBIT[$class]}"
    figure "$1.$class.kbit_per_s_by_kind" "$(kinds "$host")"
  done
  expect "$1: no node becomes unreachable" not logged "node is unreachable" d1 d2 r1 r2 r3 r4
}

[ -z "${LVS_LONG:-}" ] || at_rest new
# One node restarts and another stays away, so the members remember agents that are gone.
standby=$(other "${NODE[director]}")
power-off "$standby" && power-off "$(status "${NODE[director]}" 'last(.nodes[] | select((.voter | not) and .name != "'"${NODE[server]}"'") | .name)')"
sleep 2
power-on "$standby"
expect "$standby returns" wait_until 10 sees_reachable "${NODE[server]}" "$standby"
at_rest after_faults
