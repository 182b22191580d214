#!/bin/bash
# Manual changes to the agent's IPVS entries, the VIP and the configured IPVS settings are reverted
# within a second, or a few seconds in a large table. A foreign service is left alone.
# lab: --gate --both-kernels --real-too
. "$(dirname "$0")/../../lib.sh"

director=$(holder)
on "$director" ipvsadm -A -t "10.0.0.99:8080" -s sh
on "$director" ipvsadm -a -t "10.0.0.99:8080" -r 10.0.0.23:8080 -m -w 7
foreign=$(on "$director" ipvsadm -Sn | grep 10.0.0.99)
before=$(on "$director" ipvsadm -Sn)
same() { [ "$(on "$director" ipvsadm -Sn)" = "$before" ]; }
edit() { # NAME ARGS of ipvsadm
  on "$director" ipvsadm "${@:2}" || give_up "ipvsadm ${*:2}"
  expect "$1 manually is restored" wait_until 3 same
  expect_le "$1_back_ms" "$WAITED" 1000
}
edit removal_of_a_server -d -t "$VIP:80" -r 10.0.0.21:80
edit another_weight -e -t "$VIP:80" -r 10.0.0.22:80 -g -w 9
edit a_server_too_many -a -t "$VIP:80" -r 10.0.0.77:80 -g
edit removal_of_the_service -D -t "$VIP:80"
# Between full readings, a real server checks only its VIP and its sysctls.
ignores_arp() { [ "$(on r1 sysctl -n net.ipv4.conf.all.arp_ignore)" != 0 ]; }
on r1 ip addr del "$VIP/32" dev lo || give_up "the VIP stays on r1"
expect "a real server restores its VIP" wait_until 1 vip_on_lo r1
on r1 sysctl -qw net.ipv4.conf.all.arp_ignore=0
expect "a real server restores its sysctl" wait_until 1 ignores_arp
# The guard restores a deleted VIP when it next refreshes the address lifetime. No other director
# takes it, and it is logged as drift.
mark
on "$director" ip addr del "$VIP/32" dev eth0 || give_up "the VIP stays"
expect "a VIP removed by hand is restored" wait_until 3 holds "$director"
expect_le "removal_of_the_vip_back_ms" "$WAITED" 1000
sleep 2
since() { tail -n +$((MARK[$LVS_LAB_LOG/$1.agent.log] + 1)) "$LVS_LAB_LOG/$1.agent.log" | grep -cE -- "$2"; }
expect_eq "lines that log it as drift" "$(since "$director" "restored a VIP that another program removed.* places=\"?$VIP on eth0\"? drifted=true")" 1
expect_eq "lines of a VIP that moves" "$(since d1 'VIP (acquired|released)') $(since d2 'VIP (acquired|released)')" "0 0"
expect_eq "the foreign service" "$(on "$director" ipvsadm -Sn | grep 10.0.0.99)" "$foreign"
on d1 lvs-agent apply --prune "$LVS_LAB_CLUSTER"
sleep 2
expect_eq "the foreign service after apply" "$(on "$director" ipvsadm -Sn | grep 10.0.0.99)" "$foreign"

# The agent reads a table of 800 services and destinations in slices. Neither of the edits below
# shows in /proc/net/ip_vs.
{
  cat "$LVS_LAB_CLUSTER"
  printf '\n[[service]]\nname = "many"\nvip = "web"\nport = "2000-2199"\nscheduler = "sh"\n'
  for n in 1 2 3; do printf '[[service.server]]\nname = "r%d"\naddress = "10.0.0.2%d"\n' $n $n; done
} >"$SCRATCH/many.toml"
expect "a service of 200 ports is applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/many.toml"
# Debian's User-Mode Linux kernel omits some entries from /proc/net/ip_vs.
has_many() { [ "$(on "$director" ipvsadm -Sn | grep -c ' -r ')" -ge 600 ]; }
expect "$director has it" wait_until 10 has_many
# Give the agent time to read the whole table and switch to slices.
sleep 3
# In real time all agents share one CPU, which the table keeps busy, so allow the design limit of a
# minute for a full pass.
limit=10
[ "$LVS_LAB_TIME" = virtual ] || limit=60
hidden_edit() { # NAME WORDS ARGS…: runs ipvsadm with ARGS, and expects the agent to log WORDS.
  mark
  on "$director" ipvsadm "${@:3}" || give_up "ipvsadm ${*:3}"
  expect "$1 manually is found" wait_until $((limit + 5)) logged "reverting an external change.*$2" "$director"
  expect_le "$1_found_ms" "$WAITED" $((limit * 1000))
}
is_clean() { [ "$(on "$director" lvs-agent ipvs save | grep -cE -- '-x 7|sh-port')" = 0 ]; }
hidden_edit a_threshold "thresholds 0\.\.7" -e -t "$VIP:2150" -r 10.0.0.22:2150 -g -w 1 -x 7
hidden_edit a_flag_of_the_scheduler "flags 0x10" -E -t "$VIP:2199" -s sh -b sh-port
expect "both are restored" wait_until 3 is_clean

# Configured IPVS sysctls and timeouts are enforced, and restored on `withdraw`. An unknown sysctl
# is reported and blocks nothing.
standby=$(other "$director")
chosen() { on "$1" sh -c 'sysctl -n net.ipv4.vs.sloppy_tcp && ipvsadm -L --timeout' | awk '{ printf "%s ", (NF > 1 ? $(NF - 2) : $1) }'; }
is_chosen() { [ "$(chosen "$1")" = "1 1200 " ]; }
before=$(chosen "$standby")
{ cat "$LVS_LAB_CLUSTER" && printf '\n[ipvs]\ntcp_timeout = "1200s"\n\n  [ipvs.sysctl]\n  no_such_name = 1\n  sloppy_tcp = 1\n  sloppy_sctp = 1\n\n  [ipvs.node.%s.sysctl]\n  sloppy_sctp = 0\n' "$standby"; } >"$SCRATCH/chosen.toml"
expect "a sysctl and a timeout are chosen" show_output on d1 lvs-agent apply --prune "$SCRATCH/chosen.toml"
expect "apply warns of a name that the kernels lack" grep -qF "d1, d2 has no sysctl net.ipv4.vs.no_such_name" "$SCRATCH/last-output"
expect "both directors have them" wait_until 5 both is_chosen
has_applied() { [ "$(status d1 ".cluster.revision as \$now | any(.nodes[]; .name == \"$1\" and .revision == \$now)")" = true ]; }
expect "both directors have applied the revision" wait_until 5 both has_applied
on "$standby" sh -c 'sysctl -qw net.ipv4.vs.sloppy_tcp=0 && ipvsadm --set 77 0 0' || give_up "they cannot be changed manually"
expect "a sysctl and a timeout changed manually are restored" wait_until 3 is_chosen "$standby"
expect_le "chosen_back_ms" "$WAITED" 1000
# A sysctl can be overridden for one director.
for_itself() { [ "$(on "$1" sysctl -n net.ipv4.vs.sloppy_sctp)" = "$2" ]; }
expect "$director has the cluster-wide value" for_itself "$director" 1
on "$standby" sysctl -qw net.ipv4.vs.sloppy_sctp=1 || give_up "it cannot be changed manually"
expect "$standby's override is restored" wait_until 3 for_itself "$standby" 0
expect "status names the unknown sysctl" problem d1 "has no sysctl net\.ipv4\.vs\.no_such_name"
expect "no other drift is reported" not problem "$standby" "cannot find"
expect "$standby is withdrawn" show_output on "$standby" lvs-agent withdraw
expect_eq "the original settings on $standby" "$(chosen "$standby")" "$before"
