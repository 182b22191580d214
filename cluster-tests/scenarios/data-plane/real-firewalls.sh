#!/bin/bash
# The real firewalld runs on d1 and r1, and the real ufw on d2 and r2. The commands that `doctor`
# prints make direct routing, tunnels, VRRP, sync and NAT work, and finished connections end.
# lab: --host-daemons --packages socat:socat,iptables-nft:iptables --timeout 600 -- runs two real firewalls on four hosts
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"
. "$(dirname "$0")/../../lib/host-daemons.sh"

for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
rules() {
  group "$VIP" $V6
  printf '%s\n' '[[vip]]' 'name = "routers"' 'interface = "eth0"' 'addresses = ["10.0.0.101"]' '[vip.vrrp]' 'vrid = 5' '[ipvs.sync]' 'id = 1'
  service direct 'port = 80' 'check = { type = "tcp" }' && server r1 && server r2 && server6 r1 && server6 r2
  service tunnel 'port = 7' 'forward = "tun"' "addresses = [\"$VIP\"]" && server r1 && server r2
  service tunnel6 'port = 7' 'forward = "tun"' "addresses = [\"$V6\"]" && server6 r1 && server6 r2
}
applied "the services" < <(rules)
exempts() { on "$1" nft list tables | grep -q lvs-agent-one-way; }
expect "there is no table without a firewall" not exempts d1

firewalld() {
  daemon "$1" firewalld firewalld --nofork --nopid --log-target console
  POLL=0.5 wait_until 30 on "$1" sh -c 'nft list chain inet firewalld filter_IN_public >/dev/null 2>&1'
}
# The lab's kernel lacks the matches for hop limits and routing headers, and need not have LOG.
ufw() {
  on "$1" sh -c 'cp /usr/share/ufw/iptables/*.rules /usr/share/ufw/ufw.conf /etc/ufw/ && sed -i s/^LOGLEVEL=.*/LOGLEVEL=off/ /etc/ufw/ufw.conf &&
    sed -i "/-m rt /d; s/-m hl --hl-eq [0-9]*//" /etc/ufw/before6.rules && ufw --force enable'
}
findings() { ask "$1" doctor --json | jq -r ".findings[] | select(.topic == \"firewall\" and .severity != \"ok\") | .$2"; }
# obey HOST WORDS: expects a finding with these words, runs all fixes, and expects none.
obey() {
  findings "$1" 'what + "\n  " + .fix' | tee "$SCRATCH/findings"
  expect "doctor on $1 names '$2'" grep -qE -- "$2" "$SCRATCH/findings"
  grep -oE '`[^`]*`$' "$SCRATCH/findings" | tr -d '`' >"$SCRATCH/fixes"
  expect "its commands succeed" show_output on "$1" sh -e "$SCRATCH/fixes"
  expect_eq "findings on $1 after them" "$(findings "$1" what)" ""
}
for host in d1 d2 r1 r2; do equip $host; done
firewalld d1 || give_up "firewalld does not start"
obey d1 "zone public blocks TCP port 7400, UDP port 7400, UDP port 7401, VRRP.*UDP port 8848, TCP port 80, TCP port 7$"
ufw d2 || give_up "ufw does not start"
obey d2 "ufw blocks TCP port 7400.*VRRP.*TCP port 7$"
firewalld r1 && obey r1 "IPv6_rpfilter=no"
ufw r2 && obey r2 "TCP port 80, TCP port 7, tunnels .IP protocol 4., tunnels .IP protocol 41"
POLL=1 expect "every server is in rotation" wait_until 30 settled
POLL=1 expect "the cluster is healthy" wait_until 30 eval 'on d1 lvs-agent health >/dev/null'
expect_eq "VRRP masters" "$(holder 10.0.0.101 | wc -l)" 1
expect "real servers have no table" not exempts r1

# established [DIRECTOR]: the client's connections that it takes for open; by default the active one.
established() { on "${1:-$(holder)}" grep -cE '^TCP +(0A00000A|2001:0db8:[0:]*0010) .* ESTABLISHED' /proc/net/ip_vs_conn; }
finishes() { # WHEN
  local place
  for place in "$VIP:80" "$VIP:7" "[$V6]:80" "[$V6]:7"; do
    expect_eq "$1: failed requests to $place" "$(value failed "$(on c probe http "http://$place/" --every 20 --for 0.12)")" 0
  done
  sleep 0.1
  expect_eq "$1: connections that stay established" "$(established)" 0
}
move() { holds "$1" || on "$1" lvs-agent switchover web --to "$1" --wait >/dev/null || give_up "$1 does not take the VIP"; }
move d1 && finishes "through firewalld"
on d1 firewall-cmd --reload && finishes "after its reload"

echo "== A zone for the nodes' addresses"
on d1 sh -c 'firewall-cmd -q --permanent --zone=work --add-source=10.0.0.12 --add-source=10.0.0.11 --add-source=10.0.0.16/28 && firewall-cmd -q --reload'
obey d1 "zone work blocks TCP port 7400.*TCP port 80"
expect "a node reaches the VIP" wait_until 5 on r3 curl -sf -m 1 -o /dev/null "http://$VIP/"
POLL=1 wait_until 40 settled && move d1

echo "== What the firewall closes stays closed"
on d1 nft 'table ip witness { chain input { type filter hook input priority 20; ip saddr 10.0.0.10 counter; }; }'
admitted() { on d1 nft list table ip witness | sed -n 's/.*packets \([0-9]*\).*/\1/p'; }
# admits PROTOCOL BYTES: true if this packet from the client passes firewalld.
admits() {
  local before && before=$(admitted)
  printf %b "$2" | on c socat -u - "IP4-SENDTO:$VIP:$1" && sleep 0.05
  [ "$(admitted)" -gt "$before" ]
}
segment() { admits 6 "\x30\x39\x00\x$1\0\0\0\x01\0\0\0\x01\x50\x$2\x10\0\0\0\0\0"; } # PORT FLAGS, in hexadecimal
expect "a FIN for the service passes" segment 50 11
expect "so does 'fragmentation needed'" admits 1 '\x03\x04\xf7\xfb\0\0\x05\0'
expect "SYN with FIN does not" not segment 50 13
expect "nor a segment without flags" not segment 50 00
expect "nor a FIN for the open SSH port" not segment 16 11
on d1 firewall-cmd -q --remove-port=7/tcp
expect "nor a FIN for a service whose port is closed" not segment 07 11
on d1 firewall-cmd -q --add-port=7/tcp
expect "nft loads the table's listing" on d1 sh -c '{ nft list table ip lvs-agent-one-way; nft list table ip6 lvs-agent-one-way; } | tee /dev/stderr | unshare -n nft -f -'

echo "== ufw, and a failover from it"
# The kernel holds sync messages back for up to 3 s, so d2 may not know yet that earlier requests ended.
is_synced() { [ "$(established d2)" = 0 ]; }
expect "sync closes the standby's entries" wait_until 4 is_synced
POLL=1 wait_until 20 settled && move d2 && finishes "through ufw"
start open on c probe tcp "$VIP:80" --connections 10 --every 100 --for 20
sleep 3
expect_eq "open connections" "$(established)" 10
power-off d2
wait_until 5 holds d1 && sleep 2
end open && collect open
expect_eq "connections that survive" "$(value alive "$LINE")" 10
sleep 0.3
expect_eq "of which stay established once closed" "$(established)" 0

echo "== NAT"
{ rules && service nat 'port = 8080' 'forward = "nat"' "addresses = [\"$VIP\"]" && server r3 'port = 80'; } | on d1 lvs-agent apply --prune - >/dev/null
obey d1 "drops the responses of NAT servers"
expect "NAT serves" wait_until 10 on c curl -sf -m 1 -o /dev/null "http://$VIP:8080/"
finishes "with conntrack"
on d1 nft 'table ip containers { chain forward { type filter hook forward priority 0; policy drop; }; }'
obey d1 "containers forward ip saddr 10.0.0.11/24 tcp sport 80 accept"
expect "NAT serves past a forward chain that drops" wait_until 10 on c curl -sf -m 1 -o /dev/null "http://$VIP:8080/"
on d1 nft flush chain ip containers forward
{ rules && service nat 'port = 8080' 'forward = "nat"' 'source_nat = true' "addresses = [\"$VIP\"]" && server r3 'port = 80'; } | on d1 lvs-agent apply --prune - >/dev/null
obey d1 "containers forward ip saddr 10.0.0.11/24 tcp sport 80 accept"
expect "so does source NAT" wait_until 10 on c curl -sf -m 1 -o /dev/null "http://$VIP:8080/"

echo "== The package is removed while a zone names its service"
SCRIPTS=$(readlink -f "$(dirname "$0")/../../../scripts") SERVICES=/usr/lib/firewalld/services
on d1 cp -a $SERVICES "$SCRATCH/services" && cp "$SCRIPTS/packaging/firewalld/lvs-agent.xml" "$SCRATCH/services"
on d1 mount --bind "$SCRATCH/services" $SERVICES
before_removal() { on d1 sh -ec ". '$SCRIPTS/packaging/lifecycle.sh' && keep_firewalld_service"; }
before_removal
expect "an unused service is not kept" on d1 test ! -e /etc/firewalld/services/lvs-agent.xml
expect "the service is added" on d1 sh -c 'firewall-cmd -q --reload && firewall-cmd -q --permanent --add-service=lvs-agent'
before_removal
rm "$SCRATCH/services/lvs-agent.xml"
expect "firewalld still loads the zone" on d1 sh -c 'firewall-cmd -q --reload && firewall-cmd -q --query-port=80/tcp'

end_daemon d1 firewalld
POLL=1 expect "the table goes with the firewall" wait_until 10 not exempts d1
