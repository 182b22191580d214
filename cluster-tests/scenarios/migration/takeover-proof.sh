#!/bin/bash
# `takeover` of a pair without services refuses what would change its next failover, and rolls back
# a BACKUP that does not hear the MASTER, also with --force. Instances with different names become
# one group, the saved cluster file moves nothing, and `--undo` restores IPv6 flags and routes.
# lab: --cluster none --packages nft:nftables -- seven takeovers, each listening for advertisements
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"
. "$(dirname "$0")/../../lib/takeover.sh"

BOARD=/run/takeover-proof SIX=2001:db8:5::1 SAVED=/etc/lvs-agent/takeover/cluster.toml
mkdir -p $BOARD
# With the file `picky`, the track passes only for keepalived.
cat >$BOARD/proxy <<SCRIPT
#!/bin/sh
[ ! -e $BOARD/picky ] || [ "\$(cat /proc/\$PPID/comm)" = "\$(cat $BOARD/picky)" ]
SCRIPT
printf '%s\n' '#!/bin/sh' "echo \"\$*\" >>$BOARD/calls" >$BOARD/notify
chmod 755 $BOARD/proxy $BOARD/notify
configuration() { # NAME PRIORITY
  cat <<CONF
vrrp_script proxy {
  script $BOARD/proxy
  weight -20
}
vrrp_instance $1 {
  interface eth0
  virtual_router_id 51
  priority $2
  advert_int 2
  track_script {
    proxy
  }
  notify $BOARD/notify
  virtual_ipaddress {
    $VIP/24
  }
  virtual_ipaddress_excluded {
    $SIX/64
  }
  virtual_routes {
    10.2.0.0/16 via 10.0.0.10
    2001:db8:9::/64 dev eth0
    ::/0 via fe80::9 dev eth0 metric 9
  }
  virtual_rules {
    from $VIP table 100
  }
}
CONF
}
configuration primary 110 >"$SCRATCH/d1.conf"
configuration standby 100 >"$SCRATCH/d2.conf"
for host in d1 d2; do
  on $host sh -c 'rm /etc/lvs-agent/agent.toml; sysctl -qw net.ipv6.conf.eth0.accept_dad=0 net.ipv6.conf.eth0.disable_ipv6=0'
  keepalived_by_hand $host $host.conf
done
wait_until 15 holds d1 || give_up "keepalived does not elect d1"
sleep 1
network() { on d1 sh -c "ip -6 -o addr show to $SIX; ip route; ip -6 route; ip rule" | sort; }
BEFORE=$(network)

sed -i 's/priority 100/priority 120/' "$SCRATCH/d2.conf"
refused "an edit without a reload" "priority would change from 100 to 120" on d2 lvs-agent takeover
configuration standby 100 | sed 's/advert_int 2/advert_int 3/' >"$SCRATCH/d2.conf"
refused "an interval that the MASTER does not use" "both directors could hold" on d2 lvs-agent takeover --force
configuration standby 100 >"$SCRATCH/d2.conf"
lvs-agent import keepalived "$SCRATCH/d1.conf" "$SCRATCH/d2.conf" --node lb1 --node lb2 >"$SCRATCH/both.toml" 2>/dev/null
refused "a cluster file with other node names" "node lb2" on d2 lvs-agent takeover --cluster-file "$SCRATCH/both.toml"
echo keepalived >$BOARD/picky
refused "a track that fails only in the agent" "80 instead of 100; track proxy fails" on d2 lvs-agent takeover
rm $BOARD/picky

# The firewall closes once the takeover has compared the advertisements.
(wait_until 20 on d2 test -e /var/lib/lvs-agent/takeover &&
  on d2 nft 'add table ip deaf; add chain ip deaf in { type filter hook input priority 0; }; add rule ip deaf in ip protocol 112 drop') &
refused "a BACKUP that does not hear the MASTER" "does not hear the MASTER" on d2 lvs-agent takeover --force
on d2 nft delete table ip deaf
expect "keepalived is BACKUP again" wait_until 10 eval 'keepalived_runs d2 && holds d1'
sleep 2

show_output on d2 lvs-agent takeover || give_up "the BACKUP is not taken over"
read -ra JOIN < <(printed_takeover "$SCRATCH/last-output")
expect "it names the voter of the two nodes" grep -q "one voter, now d2" "$SCRATCH/last-output"
expect "it saves no file without d1's priority" on d2 test ! -e $SAVED
: >$BOARD/calls
show_output on d1 "${JOIN[@]}" || give_up "the MASTER is not taken over"
expect_eq "IPv6 routes of the agent" "$(on d1 ip -6 route | grep -cE '^(default|2001:db8:9::/64) .*proto 76')" 2
expect_eq routers "$(status d2 '[.vips[].vrrp.routers[] | "\(.node) \(.state) \(.priority)"] | join(", ")')" "d1 master 110, d2 backup 100"
expect_eq "calls of d1's script" "$(cat $BOARD/calls)" "INSTANCE primary MASTER 110"
expect "the saved file changes nothing" show_output on d1 lvs-agent plan --exit-code $SAVED

on d1 ip route add 10.7.0.0/16 via 10.0.0.10 src "$VIP"
expect "the takeover of d1 is undone" show_output on d1 lvs-agent takeover --undo
expect "a route from the VIP is back" on d1 ip route del 10.7.0.0/16
expect "d1 has keepalived's flags, routes and rules" diff <(echo "$BEFORE") <(network)
expect "only d1 holds the VIP" holds d1
expect "no dump is left" on d1 test ! -e /tmp/keepalived.data
save_logs() { for host in d1 d2; do on $host cat /var/lib/lvs-agent/agent.log >>"$LVS_LAB_LOG/$host.agent.log"; done; }
at_exit save_logs
