# The load that each balancer's health checks put on a server, in ordinary-day.
# shellcheck shell=bash

# A multiple of every check interval.
COUNTED_SECONDS=12
# The counters see each checker, including the server's own agent. A path probe is a SYN without a
# request.
declare -A COUNTED_FLAG=([http_checks]=psh [connection_attempts]=syn)

check_counters() {
  local lane kind
  echo 'add table ip checks'
  echo 'add chain ip checks incoming { type filter hook prerouting priority -500; }'
  for lane in "${LANES[@]}"; do for kind in "${!COUNTED_FLAG[@]}"; do
    echo "add rule ip checks incoming tcp dport ${PORT[$lane]} tcp flags ${COUNTED_FLAG[$kind]} counter comment \"$lane.$kind\""
  done; done
}

# Prints figures for the lanes of the last day: the mean of the three servers, without clients.
count_checks() {
  local server
  EVENT=quiet
  start_services
  sleep 3.5
  for server in r1 r2 r3; do check_counters | on $server nft -f - || give_up "$server cannot count checks"; done
  sleep $COUNTED_SECONDS
  for server in r1 r2 r3; do on $server nft list table ip checks && on $server nft delete table ip checks; done |
    sed -n 's/.* packets \([0-9]*\) .* comment "\(.*\)"/\2 \1/p' |
    awk -v seconds=$COUNTED_SECONDS '{ sum[$1] += $2 }
      END { for (name in sum) printf "figure %s_per_s %.1f\n", name, sum[name] / 3 / seconds }' | sort
  stop_services
}
