# Sourced by the scenarios in which hundreds or thousands of servers without an agent are checked. All are addresses of r4, on the network of those that ask.
# shellcheck shell=bash

# many_servers COUNT HOST…: gives r4 so many addresses and the VIP, and these hosts a place in that network. Call it before there are agents, who need the processor.
many_servers() {
  local host n server
  SERVERS=$1
  for host in "${@:2}"; do on "$host" ip addr add "10.1.255.$(address "$host" | cut -d . -f 4)/16" dev eth0; done
  for ((n = 0; n < SERVERS; n++)); do
    server=10.1.$((n / 250)).$((n % 250 + 1))
    echo "$server" >&3
    printf '[[service.server]]\nname = "m%d"\naddress = "%s"\nagentless = true\n' $n $server >&4
  done 3>"$SCRATCH/addresses" 4>"$SCRATCH/servers"
  on r4 sysctl -qw net.ipv4.conf.{all,lo}.arp_ignore=1 net.ipv4.conf.{all,lo}.arp_announce=2
  # One machine cannot have the same connection to the VIP for each of its addresses. With SYN cookies it keeps none that has only begun, and answers each question.
  on r4 sysctl -qw net.ipv4.tcp_syncookies=2
  on r4 ip addr add "$VIP/32" dev lo
  sed 's|.*|addr add &/16 dev eth0|' "$SCRATCH/addresses" | on r4 ip -batch - || give_up "r4 does not have the servers' addresses"
  # The kernel forgets neighbours beyond these.
  sysctl -qw net.ipv4.neigh.default.gc_thresh{1,2,3}=65536
  vips_alone >"$SCRATCH/none.toml"
}

# apply_services COUNT LINE…: so many services, from port 80 on, each with these lines and all servers.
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
  on d1 lvs-agent apply "$SCRATCH/rules.toml" >"$SCRATCH/said" 2>&1 || { cat "$SCRATCH/said" && give_up "the services are not applied"; }
}
SERVICES=1
# all_in DIRECTOR: its kernel has all servers in each service.
all_in() { [ "$(on "$1" grep -c '^  -> 0A01' /proc/net/ip_vs)" = $((SERVERS * SERVICES)) ]; }

# counted HOST NAME…: what the host's kernel has counted of TCP, by the names in /proc/net/snmp and /proc/net/netstat.
counted() {
  on "$1" awk -v names="${*:2}" '
    $1 ~ /^Tcp/ { for (n = 2; n <= NF; n++) if (FNR % 2) name[n] = $n; else count[name[n]] = $n }
    END { for (n = 1; n <= split(names, wanted); n++) printf "%s ", count[wanted[n]]; print "" }' /proc/net/snmp /proc/net/netstat
}
# asked: how many connections of checks r4 has taken, and how many questions for the VIP it has answered: these begin a connection, and do not go on with it.
asked() { counted r4 PassiveOpens SyncookiesSent | awk '{ print $1, $2 - $1 }'; }
