#!/bin/bash
# A resolver that passes its track, but answers the VIP's clients from another address, is reported
# and moves no VIP.
# lab: --cluster none --real-servers 1 --packages unbound:unbound,dig:bind9-dnsutils
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/pair.sh"

configure() { # yes|no: whether it replies from the address that was asked
  printf '%s\n' server: 'interface: 0.0.0.0' "interface-automatic: $1" 'access-control: 10.0.0.0/24 allow' 'username: ""' \
    'pidfile: ""' 'module-config: "iterator"' 'local-data: "www.example. A 192.0.2.1"' >"$SCRATCH/unbound.conf"
}
resolver() { start "unbound-$1" on "$1" unbound -d -c "$SCRATCH/unbound.conf"; }
restart_with() { configure "$1" && end "unbound-$active" && collect "unbound-$active"; resolver "$active"; }
resolves() { [ "$(on c dig "@$VIP" +short +time=1 +tries=1 www.example)" = 192.0.2.1 ]; }

configure yes && both resolver
both setting '[[track]]' 'name = "dns"' 'type = "dns"' 'port = 53' 'check_name = "www.example"' 'weight = -50'
form_pair < <(guide_file)
active=$(holder) POLL=1
mark && restart_with no
expect "it is reported" wait_until 9 problem "$(other "$active")" "no reply comes from the VIP $VIP"
expect "clients fail" not resolves
restart_with yes
expect "the report ends with the fault" wait_until 4 both is_ok
expect "clients are served" resolves
expect "the VIP has stayed" not logged 'VIP released' "$active"
