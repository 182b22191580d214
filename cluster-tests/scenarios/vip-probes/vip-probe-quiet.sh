#!/bin/bash
# VIP probes raise no alarm and move no VIP during failover, switchover, drain, apply, server
# crashes and 20% loss to the prober, nor behind a firewall that admits only clients.
# lab: --packages nft:nftables --timeout 900 -- a minute of packet loss, with status polled throughout
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/vip-probe.sh"

# Records every condition of VIP probes above info that r3 shows.
record() {
  while :; do
    status r3 '.conditions[] | select(.severity != "info" and (.code | test("^vip_probe|^director_suspected"))) | .message'
    sleep 0.5
  done
}
# quiet NAME: the probes pass again, and there was no alarm.
quiet() {
  expect "$1: the probes pass" wait_until 20 probes_are "${STATES:-passing passing passing}"
  sleep 3
  expect_eq "$1: alarms" "$(sort -u "$SCRATCH/alarms")" ""
  expect "$1: no director is blamed" not logged "fails through this director|failed through it" d1 d2
}
rules() { # FORWARD
  group "\"$VIP\", \"10.0.0.101\", \"10.0.0.102\""
  service http "addresses = [\"$VIP\"]" 'port = 80' "forward = \"$1\"" "$HTTP"
  service nat 'addresses = ["10.0.0.101"]' 'port = 7' 'forward = "nat"' 'check = { type = "tcp" }'
  # All probes go to one server, whose crash the check notices late.
  service sticky 'addresses = ["10.0.0.102"]' 'port = 80' 'scheduler = "sh"' 'check = { type = "http", path = "/", interval = "6s", rise = 1 }'
}
all_up() { [ "$(status r3 'all(.services[].servers[]; .state == "in")')" = true ]; }

start alarms record
apply < <(rules dr)
quiet apply
apply < <(rules tun)
quiet "another method"

on d1 lvs-agent switchover web >/dev/null
quiet switchover
first=$(holder)
power-off "$first"
sleep 4
power-on "$first"
quiet failover

for server in r1 r2 r3; do on d1 lvs-agent drain "http/$server" --yes >/dev/null; done
STATES="unprobed passing passing" quiet "a drained pool"
for server in r1 r2 r3; do on d1 lvs-agent enable "http/$server" >/dev/null; done

pinned=$(on "$(holder)" ipvsadm -Lnc | awk -v from="$(address "$(other "$(holder)")"):" 'index($4, from) && $5 == "10.0.0.102:80" { print "r" substr($6, 9, 1); exit }')
crash-web "$pinned"
sleep 8
start-web "$pinned"
wait_until 30 all_up || give_up "$pinned stays out"
quiet "a crash of the server that sh picks"
for server in r1 r2 r3; do crash-web $server; done
sleep 8
for server in r1 r2 r3; do start-web $server; done
wait_until 60 all_up || give_up "the servers stay out"
quiet "a crash of all servers"

first=$(holder)
loss "$(other "$first")" 20
sleep "$(short_or_long 60 600)"
heal
quiet loss
expect "the VIP has stayed" holds "$first"

start client on c probe http "http://10.0.0.103/" --every 100 --for 60
both firewall input "ip daddr 10.0.0.103 ip saddr != $(address c) drop"
apply < <(group "\"$VIP\", \"10.0.0.103\"" && service private 'addresses = ["10.0.0.103"]' 'port = 80' "$HTTP")
expect "a firewall that admits only clients is a note" wait_until 10 has r1 "info vip_probe_blocked $(holder)"
STATES=doubtful quiet "that firewall"
expect "verify accepts it" show_output on d1 lvs-agent verify
end client alarms
