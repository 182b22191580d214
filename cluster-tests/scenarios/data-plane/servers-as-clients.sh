#!/bin/bash
# A real server with the VIP on lo reaches that VIP's other services through the active director: in
# both families, behind a stateful firewall, while it gets the VIP, and across a switchover and a
# failover.
# lab: --both-kernels --packages nft:nftables,socat:socat
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"

for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
on r1 sysctl -qw net.ipv4.conf.all.rp_filter=1
on r1 nft 'table inet firewall { chain input { type filter hook input priority 0; ct state invalid drop; }; }'
on r1 nft 'table ip6 rpfilter { chain in { type filter hook prerouting priority 10; meta l4proto tcp fib saddr . iif oif missing drop; }; }'
start db on r3 web r3 5432
rules() {
  local host
  group "$VIP" $V6
  service http 'port = 80' "${HTTP_OPTION:-}"
  for host in ${WEB_SERVERS:-r1 r2}; do server "$host" && server6 "$host"; done
  service db 'port = [7, 5432]' "$@" && server r3 && server6 r3
  service datagrams 'port = 5300' 'protocol = "udp"' "$@" && server r3 && server6 r3
}
answers_to() { value servers "$(on "$1" probe http "http://$2/" --every 20 --for 0.2 --timeout 300)"; }
reaches() { # WHEN
  local host vip
  for host in r1 r2; do for vip in "$VIP" "[$V6]"; do
    expect_eq "$1: answers to $host from $vip" "$(answers_to $host "$vip:5432")" r3:10
  done; done
}
head -c 300000 /dev/zero >"$SCRATCH/upload"
echoed() { on r1 timeout 5 socat -t 1 - "TCP:$1:7,shut-none" <"$SCRATCH/upload" | wc -c; }

expect "the cluster serves at first" wait_until 20 serves
for method in nat tun dr; do
  applied $method < <(rules "forward = \"$method\"")
  reaches $method
  expect_eq "$method: bytes that are echoed" "$(echoed "$VIP") $(echoed "[$V6]")" "300000 300000"
done
expect_eq "its own service stays on r1" "$(answers_to r1 "$VIP")" r1:10
on r3 socat "UDP4-RECVFROM:5300,bind=$VIP,fork" PIPE >/dev/null 2>&1 &
on r3 socat "UDP6-RECVFROM:5300,bind=[$V6],fork" PIPE >/dev/null 2>&1 &
sleep 0.2
datagram() { (head -c "$3" /dev/urandom && sleep 0.1) | on "$1" socat -t 0.1 - "UDP:$2:5300" | wc -c; } # HOST VIP BYTES
for host in r1 r2; do for vip in "$VIP" "[$V6]"; do
  expect_eq "$vip answers a datagram of $host" "$( (echo hello && sleep 0.1) | on $host socat -t 0.1 - "UDP:$vip:5300")" hello
done; done
expect_eq "fragmented datagrams" "$(datagram r2 "$VIP" 4000) $(datagram r2 "[$V6]" 4000)" "4000 4000"
# With IPv6 that fails: see "Local clients" in docs/internals/dataplane.md.
expect_eq "one that conntrack reassembles" "$(datagram r1 "$VIP" 4000)" 4000
for source in "$(address r2)" "$VIP"; do
  expect "r2 calls from $source" on r2 curl -sf -m 1 -o /dev/null --interface "$source" "http://$VIP:5432/"
done
ip -n c addr add 10.0.0.101/24 dev eth0
expect "the owner of the borrowed address is served" on c curl -sf -m 1 -o /dev/null --interface 10.0.0.101 --local-port 5432 "http://$VIP/"
expect "a saved ruleset loads" on r1 sh -c '{ echo flush ruleset && nft list ruleset; } >/run/saved && nft -f /run/saved'
reaches "after the reload"

# stay_open WHEN "HOST…" CMD…: these hosts' connections outlast CMD.
stay_open() {
  local host name
  for host in $2; do
    start "$host-ipv4" on "$host" probe tcp "$VIP:7" --every 50 --for 60
    start "$host-ipv6" on "$host" probe tcp "[$V6]:7" --every 50 --for 60
  done
  sleep 0.3
  "${@:3}" || give_up "${*:3}"
  sleep 2
  for host in $2; do for name in "$host"-ipv{4,6}; do
    expect "the connection of $name was open until here" end "$name"
    collect "$name"
    expect_eq "the connection of $name $1" "$(value end "$LINE")" alive
  done; done
}
with_servers() { applied "web servers $1" < <(WEB_SERVERS=$1 HTTP_OPTION='drain_removed = "0s"' rules && service push 'port = 5400' && server r3 && server6 r3); }
on r3 socat TCP6-LISTEN:5400,fork,ipv6only=0 SYSTEM:"read -r _ && sleep 3 && echo late" >/dev/null 2>&1 &
with_servers r3
wait_until 90 not vip_on_lo r2 || give_up "r2 keeps the VIP"
echo query | on r2 socat -t 5 - "TCP:$VIP:5400,shut-none" >"$SCRATCH/late" &
waiting=$!
stay_open "after it got the VIP" "r1 r2" with_servers "r1 r2"
wait $waiting
expect_eq "the answer that r2 was waiting for" "$(cat "$SCRATCH/late")" late

stay_open "after a move" r1 show_output on d1 lvs-agent switchover web --wait
reaches "after the move"
active=$(holder)
power-off "$active"
sleep 1
reaches "after a failover"
power-on "$active" && add_v6_address "$active"
wait_until 30 settled || give_up "$active is not back"

on d2 sed -i 's/^roles = .*/roles = ["director", "real-server"]/' /etc/lvs-agent/agent.toml
on d1 lvs-agent node rename-roles d2 --roles director,real-server >/dev/null && on d2 lvs-agent restart --force >/dev/null 2>&1
start web on d2 web d2 81
applied "a serving director" < <(rules && service own 'port = 81' && server d2 && server6 d2 | sed s/::2d2/::12/)
place() { holds "$1" || on "$1" lvs-agent switchover web --to "$1" --wait >/dev/null 2>&1; }
for active in d1 d2 d1; do
  wait_until 20 place $active || give_up "$active does not get the VIP"
  sleep 1
  expect_eq "answers to a serving d2 while $active is active" "$(answers_to d2 "$VIP:5432")" r3:10
done
for active in d2 d1; do stay_open "after a move to $active" d2 wait_until 20 place $active; done

applied "one service" < <(group "$VIP" $V6 && service http 'port = 80' && server r1 && server6 r1)
# Its tables stay until they have forgotten its calls, and it looks at them every 10 s.
on r1 nft "flush set ip lvs-agent-local-$(address r1) flows; flush set ip6 lvs-agent-local-2001.db8..21 flows"
expect "no tables are left" wait_until 12 eval '! on r1 nft list tables | grep -q lvs-agent-local'
