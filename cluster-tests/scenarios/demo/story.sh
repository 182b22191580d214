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
run() { printf '    $ %s\n' "$*" && "$@" 2>&1 | sed 's/^/    /' && return "${PIPESTATUS[0]}"; }

step "Six hosts are up: client c, directors d1 and d2, real servers r1, r2 and r3. The VIP $VIP is not served yet."
# With --keep, relay.sh passes a browser's connections into the lab. r3 survives the whole story.
[ -z "${LVS_LAB_EXCHANGE:-}" ] || setting r3 '[http]' 'listen = "127.0.0.1:7480"'
step "Forming the cluster: init on d1, join on the other nodes, then apply the cluster file."
run form-cluster "$(dirname "$0")/../../cluster.toml" || give_up "the cluster could not be formed"
run on d1 lvs-agent status || give_up "no status"

director=$(holder)
partner=$(other "$director")
step "The client sends a request every $EVERY ms. $director is the active director."
start warm on c probe http "http://$VIP/" --every $EVERY --for 2
collect warm
expect_eq failed_requests_at_rest "$(value failed "$LINE")" 0

step "Powering off $director under traffic."
start watch watch-holders --every $EVERY --arp-every $((10 * EVERY)) --for 22
start probe on c probe http "http://$VIP/" --every $EVERY --for 5
sleep 1
power-off "$director"
collect probe
outage=$(value outage_ms "$LINE")
failed_failover=$(value failed "$LINE")
expect_le failover_outage_ms "$outage" $OUTAGE_MAX
expect "the VIP has failed over to $partner" holds "$partner"
start after on c probe http "http://$VIP/" --every $EVERY --for 1
collect after
expect_eq failed_requests_after_failover "$(value failed "$LINE")" 0

step "Powering on $director. It rejoins automatically."
power-on "$director"
expect "$director has all servers in rotation" wait_until 10 sends_to_all "$director"

step "Crashing the web server on r1."
start probe on c probe http "http://$VIP/" --every $((2 * EVERY)) --for 4
now_ms crash
crash-web r1
expect "r1 is out of rotation on both directors" wait-pool r1 d1 d2 --out --within 5
now_ms now
isolation=$((now - crash))
expect_le isolation_ms "$isolation" $ISOLATION_MAX
run on "$partner" lvs-agent status
collect probe
failed_isolation=$(value failed "$LINE")

step "Restarting the web server on r1."
start-web r1
expect "r1 is back in rotation on both directors" wait_until 10 both sends_to r1
figure recovery_ms "$WAITED"
start after on c probe http "http://$VIP/" --every $EVERY --for 1
collect after
expect_eq failed_requests_at_the_end "$(value failed "$LINE")" 0
collect watch
holders_max=$(value holders_max "$LINE")
arp_macs_max=$(value arp_macs_max "$LINE")
expect_eq holders_max "$holders_max" 1
expect_eq arp_macs_max "$arp_macs_max" 1

ok=$(if [ $BROKEN = 0 ]; then echo true; else echo false; fi)
step "Results"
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
