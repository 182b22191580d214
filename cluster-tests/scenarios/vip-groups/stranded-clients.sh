#!/bin/bash
# When a floating address leaves a living holder, its waiting clients get an error, and its sockets
# and conntrack entries go. Connections survive if the VIP comes straight back, or if they still work.
# lab: --cluster none --real-servers 1 --both-kernels --packages nft:nftables,conntrack:conntrack -- six moves, each with a wait for the cleanup
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/absence.sh"

for host in c d1 d2; do
  add_v6_address $host
  on $host nft 'add table inet fw; add chain inet fw in { type filter hook input priority 0; }; add rule inet fw in tcp sport { 7, 8 } ct state invalid drop'
done
# Port 8 is published, as for a container.
for host in d1 d2; do
  set_roles $host 'director", "real-server' && start web-$host on $host web $host 80 7
  on $host nft "add table ip published; add chain ip published in { type nat hook prerouting priority -100; }; add rule ip published in tcp dport 8 dnat to $(address $host):7"
done
# The group `web` is to leave during a pause.
{ dual_group web 100 && echo 'failover_wait = "0s"' && dual_group own 101 && dual_group vrrp 102 vrrp; } >"$SCRATCH/cluster.toml"
form-cluster "$SCRATCH/cluster.toml" || give_up "no cluster"
printf '%s\n' '[[service]]' 'name = "own"' 'vip = "own"' 'addresses = ["10.0.0.101"]' 'port = 80' 'check = { type = "tcp" }' \
  'server = [{ name = "d1", address = "10.0.0.11" }]' >>"$SCRATCH/cluster.toml"
show_output on d1 lvs-agent apply --wait "$SCRATCH/cluster.toml" || give_up "the service is refused"

# wait_at HOST ADDRESS/PORT…: five clients for each, which only wait.
wait_at() {
  (on "$1" bash -c 'for at; do for _ in 1 2 3 4 5; do exec {fd}<>"/dev/tcp/$at"; done; done; exec sleep 600' - "${@:2}" >/dev/null &)
  sleep 0.5
}
# Counts for the group N: clients HOST N PORT, and on d1, sockets N PORT and flows N.
clients() { on "$1" ss -Htn state established "( dst 10.0.0.$2 or dst [2001:db8::$2] ) and dport = :$3" | wc -l; }
sockets() { on d1 ss -Htn state established "( src 10.0.0.$1 or src [2001:db8::$1] ) and sport = :$2" | wc -l; }
flows() { on d1 conntrack -L -p tcp 2>/dev/null | grep -cE "=(10.0.0.|2001:db8::)$1 "; }
move() { on d1 lvs-agent switchover "$1" --to "$2" >/dev/null || give_up "$1 does not move to $2"; }
wait_at c 10.0.0.11/7 && on c ss -K dst 10.0.0.11:7 >/dev/null 2>&1
if [ "$(clients c 11 7)" = 0 ]; then can_abort=true; else can_abort=false; fi

bring d1 web 100 && bring d1 own 101 && bring d1 vrrp 102
sleep 1
wait_at c {10.0.0.,2001:db8::}{100,102}/7 10.0.0.100/8 10.0.0.101/{7,80}
wait_at d1 10.0.0.101/7
move web d2 && sleep 0.5 && move web d1 && sleep 5
expect_eq "clients and sockets after a move there and back" "$(clients c 100 7) $(clients c 100 8) $(sockets 100 7)" '10 5 10'

start busy on c probe tcp 10.0.0.102:80 --connections 5 --every 100 --timeout 5000 --for 600
sleep 0.5 && absent d1 pause 1.5 && sleep 5.5
end busy && collect busy
expect_eq "idle and busy clients of a VIP that returned by preemption" "$(clients c 102 7) $(value alive "$LINE")" '10 5'
expect_eq "waiting clients of a VIP that stayed away" "$(clients c 100 7)" 0
if on d1 conntrack -L >/dev/null 2>&1; then
  expect_eq "clients of its published port, and its conntrack entries" "$(clients c 100 8) $(flows 100)" '0 0'
else
  echo "skipped: this kernel lacks nf_conntrack_netlink"
fi
expect_eq "clients and sockets of a forwarded port" "$(clients c 101 80) $(sockets 101 80)" '5 5'
expect_eq "remote and local clients of another port" "$(clients c 101 7) $(clients d1 101 7)" '0 5'
! $can_abort || expect_eq "remaining sockets" "$(sockets 100 7) $(sockets 101 7)" '0 5'
bring d1 web 100 && sleep 1
expect_eq "sockets after the failback" "$(sockets 100 7)" 0

# Only d2 can reach the clients now.
on d1 nft 'add chain inet fw out { type filter hook output priority 0; }; add rule inet fw out tcp sport 7 drop'
show_output on d1 lvs-agent maintenance on d1 --yes && sleep 5
expect_eq "waiting clients of a VRRP group in maintenance" "$(clients c 102 7)" 0
on d1 nft flush chain inet fw out
show_output on d1 lvs-agent maintenance off d1
bring d1 web 100 && sleep 1

wait_at c {10.0.0.,2001:db8::}100/7
expect_eq "waiting clients before the agent stops" "$(clients c 100 7)" 10
stop-agent d1 && sleep 3
expect_eq "waiting clients after it has stopped" "$(clients c 100 7)" 0
start-agent d1
! $can_abort || expect "the next agent aborts the sockets" wait_until 10 eval '[ "$(sockets 100 7)" = 0 ]'
