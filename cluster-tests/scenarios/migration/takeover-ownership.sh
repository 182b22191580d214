#!/bin/bash
# `takeover`, `withdraw` and `leave` spare what the agent did not add: VIPs on lo and on a dummy
# interface, and keepalived's static routes and rules. `--undo` restores a VIP that had to go, and
# `health` reports a keepalived that starts again.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"
. "$(dirname "$0")/../../lib/takeover.sh"

cat >"$SCRATCH/pair.conf" <<CONF
static_routes {
  ::/0 via fe80::9 dev eth0
  0.0.0.0/0 via 10.0.0.10 table 100
  0.0.0.0/0 via 10.0.0.9 metric 70
}
static_rules {
  from 10.5.0.0/16 table 100 priority 90
}
vrrp_instance front {
  interface eth0
  virtual_router_id 51
  @d1 priority 250
  nopreempt
  virtual_ipaddress {
    $VIP/24
  }
  virtual_routes {
    0.0.0.0/0 via 10.0.0.10 metric 5
  }
  virtual_rules {
    from $VIP table 100
  }
}
$(virtual_server "$VIP" 10.0.0.1{1,2} | sed 's/lb_algo .*/lb_algo mh\nmh-port/')
CONF
for host in d1 d2; do
  on $host rm /etc/lvs-agent/agent.toml
  (on $host web $host 80 >/dev/null 2>&1 &)
  on $host sysctl -qw net.ipv4.conf.eth0.arp_{ignore=1,announce=2} net.ipv6.conf.eth0.{accept_dad,disable_ipv6}=0
done
on d1 sh -c "ip link add vip0 up type dummy && ip addr add $VIP/32 dev vip0"
on d1 sh -c "ip link add side type veth peer name side-peer && ip addr add $VIP/32 dev side label side:1 scope link"
on d2 ip addr add "$VIP/32" dev lo label lo:0
for host in d1 d2; do keepalived_by_hand $host pair.conf; done
is_master() { on "$1" ip -o addr show dev eth0 | grep -q " $VIP/"; }
wait_until 15 is_master d1 || give_up "keepalived does not elect d1"
sleep 2
copies() { on "$1" ip -o addr show to "$VIP" | grep -v eth0; }
of_keepalived() { on "$1" sh -c 'ip -N route show table all; ip -N rule' | grep -c 'proto 18'; }
failures() { value failed "$(on c probe http "http://$VIP/" --every 50 --for 2)"; }
declare -A COPIES=([d1]=$(copies d1) [d2]=$(copies d2))
expect_eq "keepalived's routes and rules" "$(of_keepalived d1) $(of_keepalived d2)" "6 4"

refused "a VIP on another network interface" "would be removed from side" on d1 lvs-agent takeover --dry-run
show_output on d2 lvs-agent takeover --force || give_up "the BACKUP is not taken over"
read -ra JOIN < <(printed_takeover "$SCRATCH/last-output")
show_output on d1 "${JOIN[@]}" --force || give_up "the MASTER is not taken over"
expect_eq "the static ones afterwards" "$(of_keepalived d1) $(of_keepalived d2)" "4 4"
expect_eq "d1's copies of the VIP" "$(copies d1 | awk '{ print $2 }')" vip0
expect_eq "failed requests" "$(failures)" 0
expect "the VIP is switched over" show_output on d1 lvs-agent switchover front
expect "d2 takes the VIP" wait_until 10 is_master d2
expect_eq "failed requests after the move" "$(failures)" 0
show_output on d1 lvs-agent switchover front
expect "the VIP returns" wait_until 30 is_master d1

contested() { status d2 '[.conditions[] | select(.message | contains("keepalived runs again")) | .node] | join(" ")'; }
is_contested() { [ "$(contested)" = "$1" ]; }
rm -f "$SCRATCH"/keepalived.d2.*
keepalived_by_hand d2 pair.conf
expect "a restarted keepalived is reported, on its node only" wait_until 25 is_contested d2
kill "$(keepalived_pid d2)"
expect "the report ends with it" wait_until 25 is_contested ""

# The default route leads to the client, which drops the queries. keepalived then needs 16 s to start.
printf '%s\n' 'nameserver 192.0.2.53' 'options timeout:8' >"$SCRATCH/resolv.conf"
expect "the takeover of d1 is undone, although DNS is down" show_output on d1 unshare -m sh -c \
  "mount --bind $SCRATCH/resolv.conf /etc/resolv.conf && exec lvs-agent takeover --undo"
expect_eq "d1's copies after the undo" "$(copies d1)" "${COPIES[d1]}"
expect_eq "keepalived's routes and rules after the undo" "$(of_keepalived d1)" 6
# A package's removal runs this. Before Linux 6.4, keepalived's VIP may still have the agent's mark.
printf '%s\n' 'roles = ["director"]' 'address = "10.0.0.11"' >"$SCRATCH/agent.toml"
expect_eq "a withdrawal after the undo changes something" "$(on d1 lvs-agent --config "$SCRATCH/agent.toml" withdraw --json | jq .changed)" false
expect "d2 withdraws" show_output on d2 lvs-agent withdraw --yes
expect "d2 leaves" show_output on d2 lvs-agent leave --force --yes
expect_eq "d2's copy afterwards" "$(copies d2)" "${COPIES[d2]}"
save_logs() { for host in d1 d2; do on $host cat /var/lib/lvs-agent/agent.log >>"$LVS_LAB_LOG/$host.agent.log"; done; }
at_exit save_logs
