#!/bin/bash
# The demo: forms a cluster, fails a director and a web server under traffic, and restores both.
# scripts/demo runs it inside the lab. --json prints a JSON summary as the last line.
. "$(dirname "$0")/../lib.sh"

JSON=${1:-}
# In real time the story judges outcomes: it waits for each one, and only prints how long that took.
# Virtual times do not depend on the machine, so they also have bounds.
is_timed() { [ "$LVS_LAB_TIME" = virtual ]; }
OUTAGE_MAX=500 ISOLATION_MAX=2000
export LVS_LAB_PATIENCE=1
is_timed || LVS_LAB_PATIENCE=20 POLL=0.5
eventually() { wait_until $((10 * LVS_LAB_PATIENCE)) "$@"; }
# A guest kernel in real time, or a VM without KVM, is about ten times slower. It gets fewer requests.
EMULATED=false EVERY=5
if ! is_timed && { [ "$LVS_LAB_GUEST" = yes ] || [ "$(systemd-detect-virt --vm 2>/dev/null)" = qemu ]; }; then EMULATED=true EVERY=20; fi
now_ms BEGIN
step() { local now && now_ms now && printf '\n[%3d.%d s] %s\n' $(((now - BEGIN) / 1000)) $(((now - BEGIN) / 100 % 10)) "$*"; }
tell() { printf '          %s\n' "$@"; }

# The story reports its own figures, and prints a check only if it fails.
figure() { :; }
verdict() {
  EXPECTED=$((EXPECTED + 1))
  [ "$1" = yes ] || { BROKEN=$((BROKEN + 1)) && echo "FAIL $2"; }
}

show_status() { tell "$1\$ lvs-agent status | head -n 1" "$(on "$1" lvs-agent status 2>&1 | sed -n 1p)"; }
is_ok() { on "$1" lvs-agent health >/dev/null 2>&1; }
# Debian's user-mode-linux, the only guest with modules, has no nftables for IP or ARP.
lacks_nftables() { [ "$LVS_LAB_GUEST" = yes ] && [ -e /proc/modules ]; }
expect_healthy() { lacks_nftables || expect "$1 reports OK" eventually is_ok "$1"; }

# all_answered_by SERVER…: sends requests for a second. True if none fails, and each of these servers
# answers some.
all_answered_by() {
  local server
  LINE=$(on c probe http "http://$VIP/" --every $EVERY --for 1)
  tell "$(value ok "$LINE") of $(value sent "$LINE") requests are answered: $(value servers "$LINE" | sed -E 's/([^,:]+):([0-9]+)/\2 by \1/g; s/,/, /g')."
  for server in "$@"; do [ "$(requests "$server" "$LINE")" -gt 0 ] || return 1; done
  [ "$(value failed "$LINE")" = 0 ]
}
send_requests() { # SERVER…
  local check=(all_answered_by "$@")
  is_timed || check=(eventually "${check[@]}")
  expect "$* answer all requests" "${check[@]}"
}
start_traffic() { start probe on c probe http "http://$VIP/" --every "$1" --for 1800 && sleep 1; } # MS
stop_traffic() { sleep 1 && end probe && collect probe >/dev/null || give_up "the client has stopped early"; }
find_holder() { director=$(holder) && [[ $director == d? ]]; }

step "Six hosts are up: client c, directors d1 and d2, and web servers r1, r2 and r3."
# With --keep, relay.sh passes a browser's connections into the lab. r3 survives the whole story.
[ -z "${LVS_LAB_EXCHANGE:-}" ] || setting r3 '[http]' 'listen = "127.0.0.1:7480"'
tell "Forming the cluster: lvs-agent init on d1, join on the other nodes, then apply."
# Round robin, because wlc sends every request to a returning server until it has caught up.
sed 's/^scheduler = .*/scheduler = "rr"/' "$LVS_LAB_CLUSTER" >"$SCRATCH/cluster.toml"
form-cluster "$SCRATCH/cluster.toml" || give_up "the cluster could not be formed"
expect_healthy d1
show_status d1
! lacks_nftables || tell "This guest kernel lacks nftables. The demo works without it."

eventually find_holder || give_up "no director holds the VIP"
step "$director holds the virtual IP (VIP) $VIP. The client sends it a request every $EVERY ms."
send_requests r1 r2 r3

start watch watch-holders --every $EVERY --arp-every $((10 * EVERY)) --for 1800
start_traffic $EVERY
eventually find_holder || give_up "no director holds the VIP"
partner=$(other "$director")
step "Powering off $director under traffic."
power-off "$director"
expect "the VIP has failed over to $partner" eventually holds "$partner"
expect "the client is served again" eventually serves_client
stop_traffic
outage=$(value outage_ms "$LINE")
failed_failover=$(value failed "$LINE")
! is_timed || expect_le failover_outage_ms "$outage" $OUTAGE_MAX
tell "The VIP has moved to $(holder). The client got no response for $outage ms."
send_requests r1 r2 r3

step "Powering on $director."
power-on "$director"
expect "$director has all servers in rotation" eventually sends_to_all "$director"
expect_healthy "$director"
tell "$director has rejoined by itself, and the VIP is on $(holder)."

step "Crashing the web server on r1 under traffic."
start_traffic $((2 * EVERY))
now_ms crash
crash-web r1
wait-pool r1 d1 d2 --out --within 5 >/dev/null || verdict no "r1 is still in rotation"
now_ms now
isolation=$((now - crash))
! is_timed || expect_le isolation_ms "$isolation" $ISOLATION_MAX
stop_traffic
failed_isolation=$(value failed "$LINE")
tell "Both directors took r1 out of rotation after $isolation ms."
show_status "$partner"
send_requests r2 r3

step "Restarting the web server on r1."
start-web r1
expect "r1 is back in rotation on both directors" eventually both sends_to r1
send_requests r1 r2 r3
expect_healthy "$partner"
show_status "$partner"

expect "the VIP was watched until the end" end watch
collect watch >/dev/null
holders_max=$(value holders_max "$LINE")
arp_macs_max=$(value arp_macs_max "$LINE")
# On a starved machine a director may hand the VIP over. It then keeps the address for a moment, to
# forward late packets, but no longer answers ARP.
! is_timed || expect_eq "most holders at a time" "$holders_max" 1
expect_eq "most MACs that answer ARP" "$arp_macs_max" 1

expect "no agent panicked" no_panic

ok=$(if [ $BROKEN = 0 ]; then echo true; else echo false; fi)
step "Results"
if is_timed; then
  echo "    Times are virtual: the hosts' clock stops while they compute."
else
  echo "    Times depend on this machine, which all six hosts share."
fi
bound() { ! is_timed || echo "≤ $1"; }
printf '    %-50s %10s   %s\n' "" measured expected
row() { printf '    %-50s %10s   %s\n' "$@"; }
row "power off: client outage, ms" "$outage" "$(bound $OUTAGE_MAX)"
row "power off: failed requests (one every $EVERY ms)" "$failed_failover" ""
row "web crash: time until out of rotation, ms" "$isolation" "$(bound $ISOLATION_MAX)"
row "web crash: failed requests (one every $((2 * EVERY)) ms)" "$failed_isolation" ""
! is_timed || row "max. directors with the VIP (sampled every $EVERY ms)" "$holders_max" 1
row "max. MACs answering ARP for the VIP" "$arp_macs_max" 1
row "all checks passed" "$ok" true
if [ -n "${LVS_LAB_EXCHANGE:-}" ]; then
  setsid on r3 relay 127.0.0.1:7480 "$LVS_LAB_EXCHANGE" </dev/null >/dev/null 2>&1 &
  step "The cluster keeps running until you leave the shell."
  row() { printf '    %-18s %s\n' "$@"; }
  row "web page" "open http://$(cat "$LVS_LAB_EXCHANGE/address")/ in a browser on this machine"
  row "terminal view" "on d1 lvs-agent top"
  row "send traffic" "on c probe http http://$VIP/ --every 50 --for 600 &"
  row "break something" "power-off \$(holder), or crash-web r1"
fi
if [ "$JSON" = --json ]; then
  # A missing figure becomes null.
  number() { if [[ $1 =~ ^[0-9]+$ ]]; then echo "$1"; else echo null; fi; }
  printf '{"failover_outage_ms":%s,"failed_requests_failover":%s,"isolation_ms":%s,"failed_requests_isolation":%s,"holders_max":%s,"arp_macs_max":%s,"emulated":%s,"ok":%s}\n' \
    "$(number "$outage")" "$(number "$failed_failover")" "$(number "$isolation")" "$(number "$failed_isolation")" \
    "$(number "$holders_max")" "$(number "$arp_macs_max")" "$EMULATED" "$ok"
  trap - EXIT
  [ "$ok" = true ]
  exit
fi
