#!/bin/bash
# A server changes between forwarding methods while clients keep sending, by IPv4 and IPv6. Their
# connections are reset instead of hanging, and new ones work.
# lab: --both-kernels
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/services.sh"

for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
TARGETS=("$VIP" "[$V6]")
# Without probes, the packet of an old connection is the first one after each change.
rules() { # METHOD
  local keys=("forward = \"${1#source_}\"")
  [ "$1" != source_nat ] || keys+=('source_nat = true')
  group "$VIP" "$V6"
  service echo4 'port = 7' "addresses = [\"$VIP\"]" 'vip_probe = false' "${keys[@]}" && server r1
  service echo6 'port = 7' "addresses = [\"$V6\"]" 'vip_probe = false' "${keys[@]}" && server6 r1
}

applied source_nat < <(rules source_nat)
old=source_nat
for new in dr tun dr nat dr source_nat tun nat source_nat nat; do
  for target in 0 1; do start "old-$target" on c probe tcp "${TARGETS[target]}:7" --every 5 --for 20 --timeout 5000; done
  sleep 0.5
  applied $new < <(rules $new)
  for target in 0 1; do
    what="$old to $new, ${TARGETS[target]}"
    line=$(on c probe tcp "${TARGETS[target]}:7" --every 50 --for 0.5)
    expect_eq "$what: a new connection" "$(value end "$line")" alive
    expect "$what: it is answered" [ "$(value echoed "$line")" -gt 0 ]
    collect "old-$target"
    expect_eq "$what: the old connection" "$(value end "$LINE")" reset
  done
  old=$new
done
