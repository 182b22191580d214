#!/bin/bash
# At startup the agent waits for a missing address, a corrected node name, or a VIP group's
# interface. It reports what it waits for, and continues without a restart.
. "$(dirname "$0")/../../lib.sh"

why() { status "$1" '.not_started // "started"'; }
waits_for() { why "$1" | grep -q "$2"; }
started() { [ "$(why "$1")" = started ]; }
code() { # HOST COMMAND…: prints its exit status.
  local status=0
  on "$1" lvs-agent "${@:2}" >"$SCRATCH/code" 2>&1 || status=$?
  echo $status
}
times() { grep -cE -- "$2" "$LVS_LAB_LOG/$1.agent.log"; }

expect "the cluster serves at first" wait_until 20 serves
director=$(holder) late=$(other "$(holder)")
traffic 45

# The address appears long after the agent starts, as with slow DHCP.
stop-agent "$late"
clear_log "$late"
on "$late" ip addr del "$(address "$late")/24" dev eth0
start-agent "$late"
expect "$late reports that it waits for its address" wait_until 5 waits_for "$late" "waiting for address $(address "$late") to appear on this machine"
before=$(agent-pids "$late")
expect_eq "exit status of a command meanwhile" "$(code "$late" export)" 6
sleep 4
expect_eq "guard and worker of $late" "$(agent-pids "$late")" "$before"
expect_eq "lines about it" "$(times "$late" 'waiting for this node.s address') $(times "$late" 'node cannot start')" "1 1"
on "$late" ip addr add "$(address "$late")/24" dev eth0
expect "$late starts once the address exists" wait_until 5 started "$late"
expect_le "start_after_address_ms" "$WAITED" 2000
expect "$late is reachable again" wait_until 10 sees_reachable "$director" "$late"
expect_eq "guard and worker of $late, still" "$(agent-pids "$late")" "$before"

# agent.toml has a different node name than the cluster.
clear_log r1
stop-agent r1
renamed r1 r9
start-agent r1
expect "r1 reports that its name is wrong" wait_until 5 waits_for r1 'this node is named r9 in agent.toml, but r1 in its cluster: set'
show_output on r1 lvs-agent status
expect "the text status reports it too" grep -q '^NOT STARTED' "$SCRATCH/last-output"
before=$(agent-pids r1)
expect_eq "exit status of leave meanwhile" "$(code r1 leave)" 6
sleep 4
expect_eq "guard and worker of r1" "$(agent-pids r1)" "$before"
expect_eq "lines about it" "$(times r1 'node cannot start')" 1
expect "r1 keeps the VIP on lo" vip_on_lo r1
renamed r1 r1
expect "r1 starts by itself once its name is corrected" wait_until 10 started r1
expect "r1 is reachable again" wait_until 10 sees_reachable "$director" r1
undisturbed

# Two VIP networks. Every agent.toml still says `interface = "eth0"`, and the late director has no
# second interface yet.
on "$director" ip link add eth1 type veth peer name eth1p
on "$director" ip link set eth1 up && on "$director" ip link set eth1p up
{
  cat "$LVS_LAB_CLUSTER"
  printf '[[vip]]\nname = "web2"\naddresses = ["10.0.1.100"]\ninterface = "eth1"\n'
} >"$SCRATCH/two.toml"
expect "a second VIP network is applied" on "$director" lvs-agent apply "$SCRATCH/two.toml"
second_on() { on "$1" ip -o addr show dev eth1 2>/dev/null | grep -q ' 10.0.1.100/32 '; }
expect "$director holds the second VIP on eth1" wait_until 10 second_on "$director"
expect "$late reports what it lacks" wait_until 10 problem "$late" 'has no interface eth1, so it cannot serve VIP group web2'
expect "$late reports that the interface key is ignored" problem "$late" '`interface = "eth0"` in agent.toml'
on "$late" ip link add eth1 type veth peer name eth1p
on "$late" ip link set eth1 up && on "$late" ip link set eth1p up
expect "$late no longer reports eth1 once it exists" wait_until 5 not problem "$late" 'has no interface eth1'
stop-agent "$director"
expect "$late takes the second VIP on eth1" wait_until 10 second_on "$late"
expect "$late holds the first VIP on eth0" wait_until 10 holds "$late"
expect "the second is nowhere else" not on "$late" sh -c 'ip -o addr show dev eth0 | grep -q 10.0.1.100'
