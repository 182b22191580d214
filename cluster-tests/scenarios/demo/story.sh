#!/bin/bash
# The demo: forms a cluster, fails a director and a web server under traffic, and restores both.
# scripts/demo runs it inside the lab. --json prints a JSON summary as the last line.
. "$(dirname "$0")/../lib.sh"

JSON=${1:-}
# A guest kernel in real time, or a VM without KVM, is about ten times slower than the host. Send
# fewer requests there and use wider bounds, which the table marks.
EMULATED='' EVERY=5 OUTAGE_MAX=500 ISOLATION_MAX=2000
if [ "$LVS_LAB_TIME" = real ] && { [ "$LVS_LAB_GUEST" = yes ] || [ "$(systemd-detect-virt --vm 2>/dev/null)" = qemu ]; }; then EMULATED=' (emulated)' EVERY=20 OUTAGE_MAX=1500 ISOLATION_MAX=5000; fi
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
expect_healthy() { lacks_nftables || expect "$1 reports OK" wait_until 10 is_ok "$1"; }

# send_requests SERVER…: sends requests for a second. Expects that none fails, and that each of
# these servers answers some.
send_requests() {
  local line server
  line=$(on c probe http "http://$VIP/" --every $EVERY --for 1)
  tell "$(value ok "$line") of $(value sent "$line") requests are answered: $(value servers "$line" | sed -E 's/([^,:]+):([0-9]+)/\2 by \1/g; s/,/, /g')."
  expect_eq "failed requests" "$(value failed "$line")" 0
  for server in "$@"; do expect_ge "requests_to_$server" "$(requests "$server" "$line")" 1; done
}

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

director=$(holder)
partner=$(other "$director")
step "$director holds the virtual IP (VIP) $VIP. The client sends it a request every $EVERY ms."
send_requests r1 r2 r3

start watch watch-holders --every $EVERY --arp-every $((10 * EVERY)) --for 120
start probe on c probe http "http://$VIP/" --every $EVERY --for $((EVERY > 5 ? 5 : 3))
sleep 1
step "Powering off $director under traffic."
power-off "$director"
collect probe >/dev/null
outage=$(value outage_ms "$LINE")
failed_failover=$(value failed "$LINE")
expect_le failover_outage_ms "$outage" $OUTAGE_MAX
expect "the VIP has failed over to $partner" holds "$partner"
tell "The VIP has moved to $(holder). The client got no response for $outage ms."
send_requests r1 r2 r3

step "Powering on $director."
power-on "$director"
expect "$director has all servers in rotation" wait_until 10 sends_to_all "$director"
expect_healthy "$director"
tell "$director has rejoined by itself, and the VIP stays on $(holder)."

step "Crashing the web server on r1 under traffic."
start probe on c probe http "http://$VIP/" --every $((2 * EVERY)) --for $((EVERY > 5 ? 4 : 3))
now_ms crash
crash-web r1
wait-pool r1 d1 d2 --out --within 5 >/dev/null || verdict no "r1 is still in rotation"
now_ms now
isolation=$((now - crash))
expect_le isolation_ms "$isolation" $ISOLATION_MAX
collect probe >/dev/null
failed_isolation=$(value failed "$LINE")
tell "Both directors took r1 out of rotation after $isolation ms."
show_status "$partner"
send_requests r2 r3

step "Restarting the web server on r1."
start-web r1
expect "r1 is back in rotation on both directors" wait_until 10 both sends_to r1
send_requests r1 r2 r3
expect_healthy "$partner"
show_status "$partner"

expect "the VIP was watched until the end" end watch
collect watch >/dev/null
holders_max=$(value holders_max "$LINE")
arp_macs_max=$(value arp_macs_max "$LINE")
expect_eq "most holders at a time" "$holders_max" 1
expect_eq "most MACs that answer ARP" "$arp_macs_max" 1

ok=$(if [ $BROKEN = 0 ]; then echo true; else echo false; fi)
step "Results"
[ "$LVS_LAB_TIME" = real ] || echo "    Times are virtual: the hosts' clock stops while they compute."
[ -z "$EMULATED" ] || echo "    The hosts were emulated in real time, so the marked bounds are wider than the usual 500 and 2000 ms."
printf '    %-50s %10s   %s\n' "" measured expected
row() { printf '    %-50s %10s   %s\n' "$@"; }
row "power off: client outage, ms" "$outage" "≤ $OUTAGE_MAX$EMULATED"
row "power off: failed requests (one every $EVERY ms)" "$failed_failover" ""
row "web crash: time until out of rotation, ms" "$isolation" "≤ $ISOLATION_MAX$EMULATED"
row "web crash: failed requests (one every $((2 * EVERY)) ms)" "$failed_isolation" ""
row "max. directors with the VIP (sampled every $EVERY ms)" "$holders_max" 1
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
    "$(number "$holders_max")" "$(number "$arp_macs_max")" "$(if [ -n "$EMULATED" ]; then echo true; else echo false; fi)" "$ok"
  trap - EXIT
  [ "$ok" = true ]
  exit
fi
