#!/bin/bash
# With the certificate track of docs/common-setups.md, a renewal that missed one proxy is reported
# in time, and the VIP leaves that proxy once its certificate has expired.
# lab: --cluster none --real-servers 1 --alone --packages haproxy:haproxy,openssl:openssl
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/pair.sh"

NAME=www.example.org CA=$SCRATCH/ca.crt
# serve HOST DAYS: starts or reloads its proxy with a new certificate, which all hosts trust.
serve() {
  local at=$SCRATCH/$1
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days "$2" -subj "/CN=$1-$2" \
    -addext "subjectAltName=DNS:$NAME" -keyout "$at.pem.key" -out "$at.pem" 2>/dev/null
  cat "$at.pem" >>"$CA"
  printf '%s\n' global 'maxconn 100' 'nbthread 1' 'frontend web' 'mode http' 'timeout client 5s' \
    "bind :443 ssl crt $at.pem" 'http-request return status 200' >"$at.cfg"
  # shellcheck disable=SC2046
  on "$1" haproxy -D -f "$at.cfg" -p "$at.pid" -sf $(cat "$at.pid" 2>/dev/null)
}
serves_https() { on c curl -sf -m 1 --cacert "$CA" --resolve "$NAME:443:$VIP" "https://$NAME/"; }

track=$(sed -n '/^## A pair that terminates TLS/,/^```$/p' "${PAGE%/*}/common-setups.md" | sed -n '/^\[\[track/,/^weight/p')
for host in d1 d2; do serve $host 90 && setting $host "${track/\/etc\/ssl*.crt/$CA}"; done
form_pair < <(guide_file)
stale=$(holder) && renewed=$(other "$stale")
POLL=1

serve "$stale" 2
expect "the other node warns of the expiry" wait_until 8 problem "$renewed" 'its certificate expires in [12] days'
expect "the VIP stays" holds "$stale"
clock-ahead $((3 * 86400)) || give_up "the clock cannot be set: this scenario needs a guest kernel"
expect "clients refuse the expired certificate" not serves_https
expect "the VIP leaves it" wait_until 15 holds "$renewed"
expect "clients are served" serves_https
expect "the standby's certificate is reported" problem "$renewed" 'track certificate fails'
serve "$stale" 60
expect "a renewal ends the warning" wait_until 12 both is_ok
