# Library for measuring keepalived on the same hosts, before a cluster is formed: d1 has priority
# 150, d2 has 100.
# shellcheck shell=bash
GLOBAL_DEFS=()

# keepalived_setup LINE…: starts keepalived on both directors with these lines in the VRRP
# instance, and waits for the VIP on d1. The real servers are configured manually.
keepalived_setup() {
  local host
  KEEPALIVED=("$@") BEAT=vrrp
  for host in r1 r2 r3; do vip_on_lo $host || direct_routing "$VIP" $host; done
  for host in d1 d2; do keepalived_start $host; done
  keepalived_serves
}
# keepalived_start HOST: uses the lines given to keepalived_setup, $PRIORITY if set, $GLOBAL_DEFS,
# and $MORE_INSTANCES with @priority substituted.
keepalived_start() {
  local priority=150 more=${MORE_INSTANCES:-}
  [ "$1" = d1 ] || priority=100
  priority=${PRIORITY:-$priority}
  {
    printf '%s\n' 'global_defs {' "  router_id $1" "${GLOBAL_DEFS[@]}" '}' 'vrrp_instance web {' '  state BACKUP' '  interface eth0' \
      '  virtual_router_id 51' "  priority $priority" "${KEEPALIVED[@]}" "  virtual_ipaddress { $VIP/32 }" '}'
    echo "${more//@priority/$priority}"
    virtual_server "$VIP" "$(address r1)" "$(address r2)" "$(address r3)"
  } | keepalived_run "$1"
}
# keepalived_run HOST: starts keepalived with the configuration on standard input.
keepalived_run() {
  cat >"$SCRATCH/keepalived.$1.conf"
  on "$1" keepalived -n -l -D -f "$SCRATCH/keepalived.$1.conf" -p "$SCRATCH/keepalived.$1.pid" -r "$SCRATCH/keepalived.$1.vrrp" \
    -c "$SCRATCH/keepalived.$1.check" >>"$LVS_LAB_LOG/keepalived.$1.log" 2>&1 &
  disown
}
# virtual_server VIP SERVER…: prints a virtual server on port 80.
virtual_server() {
  local server
  printf '%s\n' "virtual_server $1 80 {" '  delay_loop 1' '  lb_algo wlc' '  lb_kind DR' '  protocol TCP'
  for server in "${@:2}"; do
    printf '%s\n' "  real_server $server 80 {" '    HTTP_GET { url { path / status_code 200 } connect_timeout 1 }' '  }'
  done
  echo '}'
}
# instance_six PRIORITY [LINE…]: prints an instance for $V6, for use in $MORE_INSTANCES.
instance_six() {
  printf '%s\n' 'vrrp_instance six {' '  state BACKUP' '  interface eth0' '  version 3' '  virtual_router_id 52' "  priority $1" '  advert_int 1' "${@:2}" \
    '  virtual_ipaddress {' '    fe80::52/64' "    $V6/128" '  }' '}'
}
# foreign_router_start VRID LINE…: starts an unrelated VRRP router for 10.0.0.99 on c. With $HIDDEN
# its advertisements list no address.
foreign_router_start() {
  printf '%s\n' 'vrrp_instance stranger {' '  state BACKUP' '  interface eth0' "  virtual_router_id $1" '  priority 50' '  advert_int 1' "${@:2}" \
    "  virtual_ipaddress${HIDDEN:+_excluded} { 10.0.0.99/32 dev eth0 }" '}' >"$SCRATCH/keepalived.c.conf"
  on c keepalived -n -l -D -P -f "$SCRATCH/keepalived.c.conf" -p "$SCRATCH/keepalived.c.pid" -r "$SCRATCH/keepalived.c.vrrp" >>"$LVS_LAB_LOG/keepalived.c.log" 2>&1 &
  disown
}
foreign_router_is_master() { on c ip -o addr show dev eth0 | grep -q ' 10.0.0.99/32 '; }
foreign_router_stop() {
  local pid && pid=$(keepalived_pid c)
  kill "$pid" && wait_until 5 not kill -0 "$pid" 2>/dev/null
}
keepalived_serves() { POLL=0.25 wait_until 30 keepalived_is_whole || give_up "keepalived does not serve after 30 s"; }
# d2 may have its servers before it is in BACKUP state, which takes a second of advertisements from
# the master.
keepalived_is_whole() { holds d1 && both sends_to_all; }
# keepalived_pid HOST [vrrp|check]: prints the PID of the parent process or of a child.
keepalived_pid() { cat "$SCRATCH/keepalived.$1.${2:-pid}"; }
# keepalived_off_and_on NAME N PERIOD_MS SECONDS: powers the master off, measures the outage, and
# powers it on.
keepalived_off_and_on() {
  outage_of "$1" "$2" "$3" "$4" power-off d1
  holds d2 || give_up "keepalived: the VIP is not on d2"
  keepalived_returns
}
# keepalived_returns: powers the master on and waits until it has the VIP again.
keepalived_returns() {
  power-on d1
  keepalived_start d1
  keepalived_serves
  sleep 1
}
# keepalived_teardown: reboots all directors and real servers to remove its state.
keepalived_teardown() {
  local host
  for host in d1 d2 r1 r2 r3; do power-off $host && power-on $host; done
  rm -f "$SCRATCH"/keepalived.*
  BEAT=lease
}
# keepalived_as default|50ms: starts keepalived with its default or its fastest reasonable timing.
# Sets $PERIOD to the advertisement interval in milliseconds.
keepalived_as() {
  case $1 in
  default) PERIOD=1000 && keepalived_setup '  advert_int 1' ;;
  50ms) PERIOD=50 && keepalived_setup '  version 3' '  advert_int 0.05' ;;
  esac
}
