# The events of ordinary-day. `event NAME TITLE OPTION…` declares one with its options for
# clients.py, and the function play_NAME plays it. The load lasts until the slowest balancer has
# reacted.
# shellcheck shell=bash

ALL_EVENTS=()
declare -A TITLE=() LOAD=()
event() { ALL_EVENTS+=("$1") && TITLE[$1]=$2 LOAD[$1]=${*:3}; }

# The events after which the agent must stop sending new clients to r2.
is_fatal() { [[ $1 == @(crash|power|persistent) ]]; }
# Sets CAPACITY and PERSISTENT for an event.
choose_setup() {
  CAPACITY=unlimited PERSISTENT=''
  case $1 in
  peak) CAPACITY=limited ;;
  persistent) PERSISTENT=yes ;;
  esac
}

event crash "web server crashes, back after 5 s" --seconds 8 --killed r2
play_crash() { signal_web KILL r2 && sleep 5 && start_web r2; }

event power "server loses power" --seconds 26 --killed r2
play_power() { power-off r2; }
repair_power() { power-on r2 && prepare_server r2; }

event graceful "graceful stop and restart" --seconds 8 --stopped r2
play_graceful() { restart_gracefully r2 0; }
# restart_gracefully SERVER SECONDS: the new process takes that long to start.
restart_gracefully() { signal_web TERM "$1" && POLL=0.1 wait_until 10 web_has_exited "$1" && sleep "$2" && start_web "$1"; }

event unready "readiness URL says 503 for 5 s" --seconds 8
play_unready() { signal_web USR1 r2 && sleep 5 && signal_web USR1 r2; }

event stall "one server stalls for 2 s" --seconds 6
play_stall() { signal_web STOP r2 && sleep 2 && signal_web CONT r2; }

event slow "all servers are slow for 3 s" --seconds 7
play_slow() { signal_web USR2 r1 r2 r3 && sleep 3 && signal_web USR2 r1 r2 r3; }

event link "a link drops for 1 s" --seconds 6
play_link() { ip link set r2-0 down && sleep 1 && ip link set r2-0 up; }

event all_unready "all health URLs fail for 5 s" --seconds 8
play_all_unready() { signal_web USR1 r1 r2 r3 && sleep 5 && signal_web USR1 r1 r2 r3; }

event pause "a virtual machine pauses for 3 s" --seconds 7
play_pause() {
  local processes
  mapfile -t processes < <(ip netns pids r2)
  kill -STOP "${processes[@]}" && loss r2 100 && sleep 3 && heal && kill -CONT "${processes[@]}"
}

event loss "5% packet loss for 10 s" --seconds 12
play_loss() { lose_packets r2 5 && sleep 10 && [ "$(packets_lost r2)" -gt 0 ] && keep_packets r2; }

event hang "web server hangs for good" --seconds 26 --killed r2
play_hang() { signal_web STOP r2; }

# The pool can serve 30 requests a second. It gets 20, and 40 during the peak.
event peak "load peak of 3 s at 133% of capacity" --seconds 10 --peak 3
play_peak() { :; }

event persistent "persistent clients, their server crashes" --seconds 14 --killed r2
play_persistent() { signal_web KILL r2; }

# Each server has downloads that last for 3 s after it is told to stop.
event deploy "rolling deploy without drain" --seconds 19 --stopped r1 r2 r3 --downloads 3 9 15
play_deploy() { restart_gracefully r1 1 && sleep 2 && restart_gracefully r2 1 && sleep 2 && restart_gracefully r3 1; }
