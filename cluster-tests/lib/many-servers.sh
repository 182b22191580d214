# Library for checking hundreds or thousands of agentless servers. All are addresses of r4, in the
# checkers' subnet.
# shellcheck shell=bash

# many_servers COUNT HOST…: gives r4 COUNT addresses and the VIP, and each HOST an address in that
# subnet. Call it before starting agents, which would compete for the CPU.
many_servers() {
  local host n server
  SERVERS=$1
  for host in "${@:2}"; do on "$host" ip addr add "10.1.255.$(address "$host" | cut -d . -f 4)/16" dev eth0; done
  for ((n = 0; n < SERVERS; n++)); do
    server=10.1.$((n / 250)).$((n % 250 + 1))
    echo "$server" >&3
    printf '[[service.server]]\nname = "m%d"\naddress = "%s"\nagentless = true\n' $n $server >&4
  done 3>"$SCRATCH/addresses" 4>"$SCRATCH/servers"
  direct_routing "$VIP" r4
  # Path probes for different addresses of r4 look like the same connection to the VIP. With SYN
  # cookies r4 keeps no half-open state and answers each one.
  on r4 sysctl -qw net.ipv4.tcp_syncookies=2
  sed 's|.*|addr add &/16 dev eth0|' "$SCRATCH/addresses" | on r4 ip -batch - || give_up "r4 does not have the servers' addresses"
  # Raise the size limits of the neighbour table.
  sysctl -qw net.ipv4.neigh.default.gc_thresh{1,2,3}=65536
  vips_alone >"$SCRATCH/none.toml"
}

# apply_services COUNT LINE…: applies COUNT services from port 80 up, each with these lines and all
# servers.
apply_services() {
  local n
  SERVICES=$1
  {
    cat "$SCRATCH/none.toml"
    for ((n = 0; n < SERVICES; n++)); do
      printf '%s\n' '[[service]]' "name = \"all$n\"" 'vip = "web"' "port = $((80 + n))" 'forward = "dr"' "${@:2}"
      cat "$SCRATCH/servers"
    done
  } >"$SCRATCH/rules.toml"
  on d1 lvs-agent apply --prune "$SCRATCH/rules.toml" >"$SCRATCH/last-output" 2>&1 || { cat "$SCRATCH/last-output" && give_up "the services are not applied"; }
}
SERVICES=1
# all_in DIRECTOR: true if its kernel has all servers in every service.
all_in() { [ "$(on "$1" grep -c '^  -> 0A01' /proc/net/ip_vs)" = $((SERVERS * SERVICES)) ]; }

# counted HOST NAME…: prints TCP counters from /proc/net/snmp and /proc/net/netstat.
counted() {
  on "$1" awk -v names="${*:2}" '
    $1 ~ /^Tcp/ { for (n = 2; n <= NF; n++) if (FNR % 2) name[n] = $n; else count[name[n]] = $n }
    END { for (n = 1; n <= split(names, wanted); n++) printf "%s ", count[wanted[n]]; print "" }' /proc/net/snmp /proc/net/netstat
}
# asked: prints the number of check connections that r4 accepted, and of path probes (a SYN only)
# that it answered.
asked() { counted r4 PassiveOpens SyncookiesSent | awk '{ print $1, $2 - $1 }'; }
