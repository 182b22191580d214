# Library for directors that start with a keepalived.conf. Source it after lib/keepalived.sh.
# shellcheck shell=bash

# keepalived_by_hand HOST FILE: starts keepalived as a daemon, with a path relative to $SCRATCH.
keepalived_by_hand() {
  (cd "$SCRATCH" && on "$1" keepalived -l -D -f "$2" -p "$SCRATCH/keepalived.$1.pid" -r "$SCRATCH/keepalived.$1.vrrp" \
    -c "$SCRATCH/keepalived.$1.check" >>"$LVS_LAB_LOG/keepalived.$1.log" 2>&1)
}
# keepalived_runs HOST: true if its parent process exists and is not frozen.
keepalived_runs() { [[ $(ps -o stat= -p "$(keepalived_pid "$1" 2>/dev/null)" 2>/dev/null) == [SR]* ]]; }
# forwarding_state HOST: prints its IPVS table, its addresses, and its routes to 10.2.0.0/16.
forwarding_state() {
  on "$1" sh -c 'ipvsadm -Sn | sort; ip -o addr show scope global; ip route show 10.2.0.0/16' | without_fallback |
    awk '$3 ~ /^inet/ { label = $0; sub(/\\.*/, "", label); n = split(label, words); print "address", $2, $4, ($3 == "inet" ? words[n] : ""); next }
      $1 == "10.2.0.0/16" { print "route", $1, $3; next }
      { print }' | sort
}
# clients_start ADDRESS:PORT…: sends a request to the VIP every 5 ms, keeps connections open to each
# address, and watches the holder.
clients_start() {
  start probe on c probe http "http://$VIP/" --every 5 --for 600 --log "$LVS_LAB_LOG/probe.log"
  start watch watch-holders --every 50 --arp-every 500 --for 600
  opened "$@"
}
# clients_unharmed NAME: stops them. Expects no failed request, no lost connection, no
# retransmission and no second holder.
clients_unharmed() {
  survived "$1" 100
  expect "$1: the probe and the watcher were still running" end probe watch
  collect probe
  expect_eq "$1: failed requests" "$(value failed "$LINE")" 0
  expect_le "$1.outage_ms" "$(value outage_ms "$LINE")" 20
  grep -v " ok" "$LVS_LAB_LOG/probe.log" | head -n 5
  collect watch
  expect_eq "$1: holders at once" "$(value holders_max "$LINE")" 1
}
