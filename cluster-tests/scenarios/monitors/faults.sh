#!/bin/bash
# For each of many faults that make clients fail, `health` exits 2 or the service recovers by
# itself, and `verify` names the causes that it can see. A fault that no probe meets is a warning.
# lab: --timeout 1200 --packages nft:nftables,iptables:iptables -- it injects and repairs eighteen faults in turn
. "$(dirname "$0")/../../lib.sh"

# rules KEY…: one service on r1 to r3 with these keys.
rules() {
  local n
  {
    vips_alone
    printf '[[service]]\nname = "http"\nvip = "web"\nscheduler = "rr"\ncheck = { type = "http", port = 80, path = "/" }\n'
    printf '%s\n' "$@"
    for n in 1 2 3; do printf '[[service.server]]\nname = "r%d"\naddress = "10.0.0.2%d"\n' $n $n; done
  } >"$SCRATCH/rules.toml"
  on d1 lvs-agent apply --prune "$SCRATCH/rules.toml" >/dev/null 2>&1 || give_up "the configuration is refused: $*"
  sleep 2
  settles
}
served() { [ "$(value failed "$(on c probe http "http://$VIP/" --every 30 --for 0.3 --timeout 200)")" = 0 ]; }
health() { on r3 lvs-agent health >"$SCRATCH/health"; }
critical() { health || [ $? = 2 ] && grep -q '^CRITICAL' "$SCRATCH/health"; }
handled() { if served; then OUTCOME=recovered; else critical && OUTCOME=$(cat "$SCRATCH/health"); fi; }
well() { served && not critical; }
settles() { POLL=0.5 wait_until 40 well || give_up "the cluster does not settle: $(cat "$SCRATCH/health")"; }

PLANTED=0
# planted NAME: clients fail now. Soon either they are served again, or `health` is critical on an
# unaffected node.
planted() {
  PLANTED=$((PLANTED + 1)) OUTCOME=''
  expect "$1: clients fail" not served
  POLL=0.2 expect "$1: it is handled" wait_until 12 handled
  echo "    after $WAITED ms: ${OUTCOME:-$(cat "$SCRATCH/health")}"
}
# unprobed NAME: clients fail now, but every probe passes. Soon their stuck connections are a warning.
unprobed() {
  PLANTED=$((PLANTED + 1))
  expect "$1: clients fail" not served
  POLL=0.2 expect "$1: it is a warning" wait_until 12 stalls
}
stalls() { ! served && [ "$(status r3 'any(.conditions[]; .code == "connections_stall" and .severity == "warning")')" = true ]; }
# names WORDS: `verify` fails and names this cause.
names() {
  on d1 lvs-agent verify >"$SCRATCH/verify" 2>&1 && verdict no "verify passes"
  tr -s ' \n' ' ' <"$SCRATCH/verify" | grep -qE -- "likely cause: [^:]*$1" || cat "$SCRATCH/verify"
  expect "verify names $1" grep -qE -- "likely cause: [^:]*$1" <(tr -s ' \n' ' ' <"$SCRATCH/verify")
}
# each "HOST…" CMD…
each() { local host && for host in $1; do on "$host" "${@:2}"; done; }
# chain "HOST…" HOOK BODY: a filter chain. unfiltered "HOST…" removes it.
chain() { each "$1" nft "table inet fault { chain $2 { type filter hook $2 priority 0; $3; }; }"; }
unfiltered() { each "$1" nft delete table inet fault && settles; }
SERVERS="r1 r2 r3" DIRECTORS="d1 d2"

rules 'port = 80'
expect "health is OK at first" health
for server in $SERVERS; do crash-web "$server"; done
planted "all web servers crash"
for server in $SERVERS; do start-web "$server"; done && settles

for server in $SERVERS; do on d1 lvs-agent disable "$server" --yes >/dev/null 2>&1; done
planted "all servers are disabled"
for server in $SERVERS; do on d1 lvs-agent enable "$server" >/dev/null 2>&1; done && settles

on "$(holder)" ipvsadm -C
planted "the IPVS table is flushed" && settles

active=$(holder)
chain "$active" input "ip daddr $VIP tcp dport 80 drop"
planted "the active director drops the port"
unfiltered "$active"

chain "$DIRECTORS" input "ip daddr $VIP tcp dport 80 reject with tcp reset"
planted "both directors reject the port"
unfiltered "$DIRECTORS"

# A hardened firewall does not pick up connections whose handshake it has not seen.
chain "$DIRECTORS" input "ct state { invalid, untracked } drop"
each "$DIRECTORS" sysctl -qw net.netfilter.nf_conntrack_tcp_loose=0
planted "both directors drop invalid and untracked packets"
names "drops .invalid. packets"
unfiltered "$DIRECTORS"

each "$DIRECTORS" iptables-nft -A INPUT -m conntrack --ctstate INVALID,UNTRACKED -j DROP
planted "the same by iptables"
names "chain ip filter INPUT"
each "$DIRECTORS" iptables-nft -F && settles

each "$DIRECTORS" nft "table inet fault { chain taken { type nat hook prerouting priority -100; ip daddr $VIP tcp dport 80 redirect to :9; }; }"
planted "a DNAT rule takes the port"
unfiltered "$DIRECTORS"

chain "$SERVERS" input "ip daddr $VIP drop"
planted "the servers drop packets for the VIP"
unfiltered "$SERVERS"

chain "$SERVERS" input "ip saddr 10.0.0.10 drop"
unprobed "the servers admit the probes but no client"
unfiltered "$SERVERS"

each "$SERVERS" ip route add blackhole 10.0.0.10
unprobed "the servers have no route to the clients"
each "$SERVERS" ip route del blackhole 10.0.0.10 && settles

rules 'port = 80' 'vip_probe = false'
chain "$SERVERS" output "ip saddr $VIP ip daddr 10.0.0.10 drop"
unprobed "responses are dropped, and nobody probes"
unfiltered "$SERVERS"

rules 'port = 80' 'floor = 3'
crash-web r1
planted "the floor keeps a dead server in"
start-web r1 && settles

rules 'port = 80' 'forward = "nat"'
on "$(holder)" sysctl -qw net.ipv4.ip_forward=0
planted "forwarding is turned off" && settles

chain "$DIRECTORS" forward "policy drop"
planted "the FORWARD policy is drop"
names "FORWARD policy"
unfiltered "$DIRECTORS"

chain "$DIRECTORS" prerouting "ip daddr $VIP tcp dport 80 meta mark set 7"
rules 'mark = 7'
each "$DIRECTORS" nft flush chain inet fault prerouting
planted "the mark rule is gone"
names "sets the mark 7"

sed -i 's/^mark = 7/mark = 8\nvip_probe = false/' "$SCRATCH/rules.toml" && on d1 lvs-agent apply --prune "$SCRATCH/rules.toml" >/dev/null 2>&1
planted "a mark rule never existed, and nobody probes"
expect "the missing rule is a condition" wait_until 10 problem r3 'no firewall rule sets the mark 8'
rules 'port = 80'

power-off d1 && power-off d2
planted "both directors lose power"

expect_ge faults_planted $PLANTED 12
