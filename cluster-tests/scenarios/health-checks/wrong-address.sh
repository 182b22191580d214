#!/bin/bash
# A server that passes its check but does not listen on the VIP is taken out or named, with or
# without an agent. One that listens only on the VIP gets advice about its check.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/spread.sh"
. "$(dirname "$0")/../../lib/vip-probe.sh"

UDP='check = { type = "udp", steps = [{ send = "x" }, { expect = "r" }] }'
# listen SERVER PROTOCOL PORT ADDRESS…
listen() {
  local places=() at
  for at in "${@:4}"; do places+=("$2,$at,$3"); done
  start "$1-$3" on "$1" perl "$SCRATCH/answer.pl" "$1" "${places[@]}"
}
message() { status d1 ".conditions[] | select(.code == \"$1\" and .subject == \"$2\") | \"\(.message) [\(.fix)]\""; }
names() { message "$1" "$2" | grep -E -- "$3"; }
for server in r1 r2; do
  for place in "udp 53" "udp 54" "tcp 81" "tcp 82"; do
    # shellcheck disable=SC2086
    listen $server $place "$VIP" "$(address $server)"
  done
done
listen r3 udp 53 10.0.0.23
listen r3 tcp 81 10.0.0.23
listen r3 tcp 82 "$VIP"
apply < <(
  group "\"$VIP\""
  service dns 'protocol = "udp"' 'port = 53' 'scheduler = "rr"' "$UDP"
  service own 'port = 81' 'check = { type = "tcp" }'
  service vip-only 'port = 82' 'check = { type = "tcp" }'
)
expect "UDP: r3 is named" wait_until 20 names server_not_listening dns r3
expect "health is not OK" not ask d1 health
is_down() { [ "$(status d1 ".services[] | select(.name == \"$1\") | [.servers[].verdict] | join(\" \")")" = "up up down" ]; }
expect "TCP: r3 is taken out" wait_until 10 is_down own
expect "a server on the VIP alone gets advice" wait_until 10 names server_not_listening vip-only "r3.*listens on the VIP, but not"
end r3-53 && sleep 0.5 && listen r3 udp 53 10.0.0.23 "$VIP"
expect "UDP: the condition ends when r3 listens" wait_until 10 not names server_not_listening dns r3

echo "== Without an agent"
listen r3 udp 54 10.0.0.23
stop-agent r3
apply < <(group "\"$VIP\"" && service dns 'protocol = "udp"' 'port = 54' 'one_packet = true' 'scheduler = "rr"' "$UDP" | sed 's/^node = "r3"/agentless = true/')
expect "the VIP probes report that some clients fail" wait_until 60 names vip_probe_partial dns .
