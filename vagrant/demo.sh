#!/bin/bash
# The demo on virtual machines: forms a cluster, fails a director and a web server, and restores
# both. See --help.
set -euo pipefail
. "$(dirname "$(readlink -f "$0")")/../scripts/lib/common.sh"
. "$ROOT/vagrant/demo-lib.sh"

usage() {
  cat <<'HELP'
Usage: vagrant/demo.sh [--json] [--keep] [--every MS]

Starts the Vagrantfile's machines, forms a cluster if there is none, and applies a cluster file.
Under traffic from the client, it then powers off the active director, crashes the web server on
web1, restores both, and prints the results.

  --json      print a JSON object as the last line, with the keys of scripts/demo and: rejoin_ms
              failed_requests_return recovery_ms took_over every_ms timing
  --keep      keep the machines that the demo created; existing ones are always kept running
  --every MS  request interval (default 20, or 100 if emulated, which is about the limit of six
              emulated machines on two cores)

The Vagrantfile's variables (LVS_BOX, LVS_REAL_SERVERS, LVS_MEMORY, LVS_DRIVER…) apply. See
vagrant/README.md.

Exit status: 0 passed; 1 a check failed; 2 usage error; 98 setup failed.
HELP
}

JSON='' KEEP='' EVERY=''
while [ $# -gt 0 ]; do
  case $1 in
  --json) JSON=yes ;;
  --keep) KEEP=yes ;;
  --every) [[ ${2:-} =~ ^[1-9][0-9]*$ ]] && EVERY=$2 && shift || die 2 "--every needs a number of milliseconds" ;;
  -h | --help) usage && exit ;;
  *) die 2 "unknown option $1 (vagrant/demo.sh --help)" ;;
  esac
  shift
done
for tool in vagrant ssh jq; do command -v $tool >/dev/null || die 98 "$tool is missing: install it (see vagrant/README.md)"; done

SERVERS=${LVS_REAL_SERVERS:-3} VIP=192.168.56.100 SEED=192.168.56.11
[ "$SERVERS" -ge 2 ] 2>/dev/null || die 2 "LVS_REAL_SERVERS is $SERVERS, but the demo needs at least 2"
REAL_SERVERS=() && for ((i = 1; i <= SERVERS; i++)); do REAL_SERVERS+=("web$i"); done
DIRECTORS=(lb1 lb2) NODES=(lb1 lb2 "${REAL_SERVERS[@]}")
# Bounds for hardware virtualisation. Emulation is ten times slower and uses the wan profile, with a
# 2 s lease.
EMULATED='' TIMING=${LVS_TIMING:-lan} TIMEOUT=1000 OUTAGE_MAX=1000 ISOLATION_MAX=4000 REJOIN_MAX=30000 PATIENCE=60 CHECK='1s 500ms'
if [ "${LVS_DRIVER:-kvm}" = qemu ]; then
  EMULATED=' (emulated)' TIMING=${LVS_TIMING:-wan} TIMEOUT=5000 OUTAGE_MAX=5000 ISOLATION_MAX=8000 REJOIN_MAX=60000 PATIENCE=300 CHECK='2s 1900ms'
  EVERY=${EVERY:-100}
fi
EVERY=${EVERY:-20}

cat <<PLAN
This demo runs on $((SERVERS + 3)) local virtual machines: a client, directors lb1 and lb2, and real servers
${REAL_SERVERS[*]}. It forms a cluster, sends requests, powers off the active director, crashes a web
server, and restores both.
PLAN
now=0 back=0 crash=0
now_ms BEGIN

step "Starting the machines: vagrant up."
machines_up
step "The machines are up. The client and the cluster's nodes are on 192.168.56.0/24; the VIP will be $VIP."
step "Forming the cluster: init on lb1, then join on the nodes that are not members yet."
form_cluster || give_up "the cluster could not be formed"
for server in "${REAL_SERVERS[@]}"; do on "$server" sudo systemctl start nginx || give_up "nginx does not start on $server"; done
cluster_file | on lb1 tee cluster.toml >/dev/null
run lb1 sudo lvs-agent apply cluster.toml || give_up "the cluster file was not applied"
wait_until $PATIENCE serves || give_up "the cluster does not serve after $PATIENCE s"

step "Every node reports the same status."
run lb1 sudo lvs-agent status || give_up "no status"
director=$(holder)
partner=$(other "$director")
for node in "${NODES[@]}"; do expect "$node reports $director as active and all nodes as reachable" wait_until 30 agrees "$node" "$director"; done

step "The client sends a request every $EVERY ms. $director is the active director."
watch_holders
watch_arp
start_probe warm
sleep 5
end_probe warm
expect_eq failed_requests_at_rest "$(value failed "$LINE")" 0

step "Powering off $director under traffic."
epoch=$(vip_epoch "$partner")
start_probe cut
sleep 2
power_off "$director"
expect "$partner holds the VIP" wait_until $PATIENCE holds "$partner"
sleep 3
end_probe cut
outage=$(value outage_ms "$LINE") failed_failover=$(value failed "$LINE")
expect_le failover_outage_ms "$outage" $OUTAGE_MAX
expect "the epoch of the VIP has changed" test "$(vip_epoch "$partner")" != "$epoch"
start_probe after
sleep 3
end_probe after
expect_eq failed_requests_after_failover "$(value failed "$LINE")" 0

step "Powering on $director under traffic: vagrant up $director. It rejoins automatically."
epoch=$(vip_epoch "$partner")
start_probe return
power_on "$director"
now_ms back
expect "$director has all servers in rotation" wait_until $((REJOIN_MAX / 1000)) sends_to_all "$director"
expect "$director is reachable from $partner" wait_until $((REJOIN_MAX / 1000)) sees_reachable "$partner" "$director"
now_ms now
rejoin=$((now - back))
sleep 5
end_probe return
failed_return=$(value failed "$LINE") return_outage=$(value outage_ms "$LINE")
expect_le rejoin_ms "$rejoin" $REJOIN_MAX
expect_eq failed_requests_return "$failed_return" 0
expect "the VIP has stayed on $partner" test "$(holder) $(vip_epoch "$partner")" = "$partner $epoch"

step "Crashing the web server on web1: kill -9 of nginx."
start_probe crash
sleep 1
on web1 sudo systemctl kill -s KILL nginx
now_ms crash
expect "web1 is out of rotation on both directors" wait_until $PATIENCE both isolates web1
now_ms now
isolation=$((now - crash))
run "$partner" sudo lvs-agent status
end_probe crash
failed_isolation=$(value failed "$LINE") isolation_outage=$(value outage_ms "$LINE")
expect_le isolation_ms "$isolation" $ISOLATION_MAX
start_probe without
sleep 3
end_probe without
expect_eq failed_requests_without_web1 "$(value failed "$LINE")" 0
expect_eq requests_to_web1 "$(requests web1 "$LINE")" 0

step "Restarting the web server on web1."
on web1 sudo systemctl start nginx
now_ms back
expect "web1 is back in rotation on both directors" wait_until $PATIENCE both sends_to web1
now_ms now
recovery=$((now - back))
figure recovery_ms "$recovery"
start_probe end
sleep 3
end_probe end
expect_eq failed_requests_at_the_end "$(value failed "$LINE")" 0
holders_max=$(most_holders) arp_macs_max=$(most_macs)
expect_eq holders_max "$holders_max" 1
expect_eq arp_macs_max "$arp_macs_max" 1

ok=$(if [ $BROKEN = 0 ]; then echo true; else echo false; fi)
step "Results, with a request every $EVERY ms and the timing profile $TIMING"
[ -z "$EMULATED" ] || echo "    The machines were emulated, so the marked bounds are wider than the usual 1000 and 4000 ms."
row() { printf '    %-62s %11s   %s\n' "$@"; }
row "" measured expected
row "power off $director: client outage, ms" "$outage" "≤ $OUTAGE_MAX$EMULATED"
row "power off: failed requests" "$failed_failover" ""
row "active director before, after and at the end" "$director $partner $(holder)" "$director $partner $partner"
row "$director back: time to rejoin after vagrant up, ms" "$rejoin" "≤ $REJOIN_MAX$EMULATED"
row "$director back: client outage, ms" "$return_outage" ""
row "$director back: failed requests" "$failed_return" 0
row "web crash: time until out of rotation, ms" "$isolation" "≤ $ISOLATION_MAX$EMULATED"
row "web crash: client outage, ms" "$isolation_outage" ""
row "web crash: failed requests" "$failed_isolation" ""
row "web server back: time until in rotation, ms" "$recovery" ""
row "max. directors with the VIP" "$holders_max" 1
row "max. MACs answering one ARP request for the VIP" "$arp_macs_max" 1
row "all checks passed ($((EXPECTED - BROKEN)) of $EXPECTED)" "$ok" true
take_down
if [ -n "$JSON" ]; then
  # A missing figure becomes null.
  number() { if [[ $1 =~ ^[0-9]+$ ]]; then echo "$1"; else echo null; fi; }
  printf '{"failover_outage_ms":%s,"failed_requests_failover":%s,"isolation_ms":%s,"failed_requests_isolation":%s,"holders_max":%s,"arp_macs_max":%s,' \
    "$(number "$outage")" "$(number "$failed_failover")" "$(number "$isolation")" "$(number "$failed_isolation")" "$(number "$holders_max")" "$(number "$arp_macs_max")"
  printf '"rejoin_ms":%s,"failed_requests_return":%s,"recovery_ms":%s,"took_over":"%s","every_ms":%s,"timing":"%s","emulated":%s,"ok":%s}\n' \
    "$(number "$rejoin")" "$(number "$failed_return")" "$(number "$recovery")" "$partner" "$EVERY" "$TIMING" \
    "$(if [ -n "$EMULATED" ]; then echo true; else echo false; fi)" "$ok"
fi
[ "$ok" = true ]
