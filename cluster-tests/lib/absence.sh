# Sourced after lib.sh by scenarios in which a machine is away for a moment.
# shellcheck shell=bash

# absent HOST pause|cut|cut-gossip-longer|flap|crash SECONDS: a paused machine neither runs nor
# responds. One that is cut off runs and keeps its carrier, and in a flap its link goes down. A crash
# ends only the agent.
absent() {
  case $2 in
  pause) pause_machines "$3" "$1" ;;
  cut) cut "$1" && sleep "$3" && heal ;;
  cut-gossip-longer)
    on "$1" nft 'table inet gossip { chain out { type filter hook output priority 0; udp dport 7400 drop; }; }'
    absent "$1" cut "$3" && sleep 0.5
    on "$1" nft delete table inet gossip
    ;;
  crash)
    agent-pids "$1" | awk '{ print $2 }' | xargs kill -KILL
    stop-agent "$1" >/dev/null 2>&1
    sleep "$3" && start-agent "$1"
    ;;
  flap)
    on "$1" sysctl -qw net.ipv6.conf.eth0.keep_addr_on_down=1
    on "$1" ip link set eth0 down && sleep "$3" && on "$1" ip link set eth0 up
    ;;
  esac
}

# dual_group NAME N [vrrp]: a VIP group with 10.0.0.N and 2001:db8::N. With VRRP, d1 preempts.
dual_group() {
  printf '[[vip]]\nname = "%s"\ninterface = "eth0"\naddresses = ["10.0.0.%d", "2001:db8::%d"]\n' "$1" "$2" "$2"
  [ $# = 2 ] || printf '[vip.vrrp]\nvrid = %d\ninterval = "100ms"\npriorities = { d1 = 150, d2 = 100 }\nexcluded = ["2001:db8::%d"]\n' "$2" "$2"
}
has_group() { on "$1" ip -o addr show dev eth0 | grep -q " 10.0.0.$2/"; }
# bring HOST NAME N: moves that group to the host, once it is able to take it.
bring() { POLL=1 wait_until 40 try_to_bring "$@" || give_up "$1 does not get $2"; }
try_to_bring() { has_group "$1" "$3" || on "$1" lvs-agent switchover "$2" --to "$1" >/dev/null 2>&1; }
