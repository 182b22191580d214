#!/bin/bash
# `takeover` replaces a pair of keepalived that were started by hand, and `--undo` brings them back,
# without a lost request or connection and without connection sync. A dry run and a refusal change
# nothing. After a wrong token, a signal or a hung agent, the same keepalived keeps serving. Last, a
# single director with a virtual MAC.
# lab: --cluster none --packages nft:nftables -- seven takeovers and four undos under traffic
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"
. "$(dirname "$0")/../../lib/open.sh"
. "$(dirname "$0")/../../lib/takeover.sh"

cat >"$SCRATCH/pair.conf" <<CONF
vrrp_sync_group VG_1 {
  group {
    VI_1
    VI_2
  }
}
vrrp_instance VI_1 {
  @d1 state MASTER
  @d1 priority 150
  interface eth0
  virtual_router_id 51
  authentication {
    auth_type PASS
    auth_pass secret
  }
  virtual_ipaddress {
    $VIP/24 label eth0:1
  }
  virtual_routes {
    10.2.0.0/16 via 10.0.0.10 dev eth0
  }
}
vrrp_instance VI_2 {
  @d1 state MASTER
  @d1 priority 150
  interface eth0
  virtual_router_id 52
  virtual_ipaddress {
    10.0.0.101
  }
}
$(virtual_server "$VIP" 10.0.0.2{1,2,3})
$(virtual_server 10.0.0.101 10.0.0.2{1,2,3} | sed 's/lb_kind DR/lb_kind NAT/')
CONF
direct_routing "$VIP"
# The NAT client has an address that the real servers reach through the director.
on c sh -c 'ip addr add 10.9.0.10/32 dev eth0 && ip route add 10.0.0.101 dev eth0 src 10.9.0.10'
for host in r1 r2 r3; do on $host ip route add 10.9.0.10 via 10.0.0.101; done
for host in d1 d2; do
  on $host sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.{all,eth0}.send_redirects=0
  on $host ip route add 10.9.0.10 via 10.0.0.10
  keepalived_by_hand $host pair.conf
done
on d2 rm /etc/lvs-agent/agent.toml
keepalived_serves
sleep 3

# machine HOST: everything that a takeover changes.
machine() {
  forwarding_state "$1"
  on "$1" sh -c 'cat /etc/lvs-agent/agent.toml; ls /etc/lvs-agent/takeover/undo.json /var/lib/lvs-agent/takeover; ip -o addr | grep dynamic; sysctl net.ipv4.vs.expire_nodest_conn' 2>/dev/null
  agent-pids "$1" 2>/dev/null
  keepalived_runs "$1" && echo "keepalived runs"
}
declare -A BEFORE=([d1]=$(machine d1) [d2]=$(machine d2))
FIRST_PID=$(keepalived_pid d1) STATE=$(forwarding_state d1)
as_before() { diff <(echo "${BEFORE[$1]}") <(machine "$1"); }
rolled_back() { # NAME
  expect "$1: d1 is as before" as_before d1
  expect_eq "$1: keepalived's process" "$(keepalived_pid d1)" "$FIRST_PID"
  expect_eq "$1: members" "$(members d2)" d2
}
clients_start "$VIP:80" 10.0.0.101:80

expect "a dry run succeeds" show_output on d2 lvs-agent takeover --dry-run
expect "it changes nothing" as_before d2
expect_eq "its files" "$(on d2 find /etc/lvs-agent /var/lib/lvs-agent -type f)" ""
on d2 ipvsadm -e -t "$VIP:80" -r 10.0.0.21 -g -w 7
refused "a table that was edited by hand" "would change from dr weight 7" on d2 lvs-agent takeover
on d2 ipvsadm -e -t "$VIP:80" -r 10.0.0.21 -g -w 1
expect "the refusal changes nothing" as_before d2

show_output on d2 lvs-agent takeover || give_up "the BACKUP is not taken over: $(on d2 tail /var/lib/lvs-agent/agent.log)"
read -ra JOIN < <(printed_takeover "$SCRATCH/last-output")
expect "keepalived has ended on d2" not keepalived_runs d2

refused "a revoked token" "rolled back" on d1 lvs-agent takeover --join 10.0.0.12 --token "$(
  on d2 lvs-agent token create --json >"$SCRATCH/token" && on d2 lvs-agent token revoke "$(jq -r .id "$SCRATCH/token")" >/dev/null
  jq -r .token "$SCRATCH/token"
)"
rolled_back "revoked token"

# disturbed SIGNAL takeover|guard: signals a process once d1 has joined.
disturbed() {
  on d1 "${JOIN[@]}" >/dev/null &
  local takeover=$!
  wait_until 20 knows d2 d1 && sleep 0.7
  if [ "$2" = guard ]; then kill "-$1" "$(on d1 cat /var/lib/lvs-agent/guard.lock)"; else kill "-$1" $takeover; fi
  wait $takeover
}
# A director that leaves again may have had the CA key, so earlier tokens are no longer valid.
renew_token() { JOIN[-1]=$(on d2 lvs-agent token create --roles director --json | jq -r .token); }
refused "a terminated takeover" "rolled back" disturbed TERM takeover
rolled_back terminated
renew_token
refused "a takeover with a hung guard" "did not take over" disturbed STOP guard
rolled_back "hung guard"
renew_token
disturbed KILL takeover
explains() { status d2 '.vips[0].cannot_hold.d1' | grep -q "takeover --undo"; }
expect "status explains a killed takeover" wait_until 5 explains
refused "a takeover after a killed one" "did not finish" on d1 "${JOIN[@]}"
expect "it is undone" show_output on d1 lvs-agent takeover --undo
rolled_back killed
renew_token

show_output on d1 "${JOIN[@]}" || give_up "the MASTER is not taken over: $(on d1 tail /var/lib/lvs-agent/agent.log)"
expect "keepalived has ended on d1" not keepalived_runs d1
sleep 5
expect "d1 has the same table, addresses and routes" diff <(echo "$STATE") <(forwarding_state d1)
expect_eq routers "$(status d2 '[.vips[].vrrp.routers[] | "\(.node) \(.state) \(.priority)"] | unique | join(", ")')" "d1 master 150, d2 backup 100"
expect_eq "a repeated takeover changes something" "$(on d1 "${JOIN[@]}" --json | jq .changed)" false
clients_unharmed takeover
expect_eq "moves of the VIP" "$(value changes "$LINE")" 0

show_output on d1 lvs-agent weight 10.0.0.21 5
clients_start "$VIP:80" 10.0.0.101:80
expect "the takeover of d1 is undone" show_output on d1 lvs-agent takeover --undo
sleep 4
clients_unharmed undo
expect "d1 is as before" as_before d1
expect_eq "members after the undo" "$(members d2)" d2

# keepalived gets a table that agrees with its own checks, even if a server fails and returns.
crash-web r3
expect "both programs take a failed server out" wait_until 15 eval '! sends_to d1 r3 && ! sends_to d2 r3'
expect "the takeover of d2 is undone" show_output on d2 lvs-agent takeover --undo
start-web r3
expect "the server returns" wait_until 10 both sends_to_all
expect "d2 is as before" wait_until 5 as_before d2
expect_eq "a repeated undo changes something" "$(on d1 lvs-agent takeover --undo --json | jq .changed)" false
kill "$(keepalived_pid d1)"
expect "keepalived fails over" wait_until 5 holds d2

# A single director with a virtual MAC, and a notify script that must not see it as BACKUP.
kill "$(keepalived_pid d2)" && sleep 2
cat >"$SCRATCH/single.conf" <<CONF
vrrp_instance VI_1 {
  state MASTER
  interface eth0
  virtual_router_id 51
  use_vmac
  no_accept
  notify_master "/bin/sh -c 'echo MASTER >>$SCRATCH/states'"
  notify_backup "/bin/sh -c 'echo BACKUP >>$SCRATCH/states'"
  virtual_ipaddress {
    $VIP
  }
}
$(virtual_server "$VIP" 10.0.0.2{1,2,3})
CONF
on d2 chmod 755 /etc/lvs-agent
keepalived_by_hand d2 single.conf
expect "the single keepalived serves" wait_until 10 serves_client
sleep 1 && : >"$SCRATCH/states"
opened "$VIP:80"
expect "a single director is taken over" show_output on d2 lvs-agent takeover
survived virtual-mac 300
expect_eq "notified states" "$(xargs <"$SCRATCH/states")" MASTER
expect_eq "links with the virtual MAC" "$(on d2 ip -br link show type macvlan | cut -c 1-7)" vip4-51
expect_eq "keepalived's nftables tables" "$(on d2 nft list tables | grep -c keepalived)" 0
expect "that is undone too" show_output on d2 lvs-agent takeover --undo
expect "keepalived serves again" wait_until 10 serves_client
save_logs() { for host in d1 d2; do on $host cat /var/lib/lvs-agent/agent.log >>"$LVS_LAB_LOG/$host.agent.log"; done; }
at_exit save_logs
