# Sourced after lib.sh by scenarios about the return path of NAT, in both address families.
# shellcheck shell=bash

# address_in FAMILY NUMBER: an address on the lab's LAN. at FAMILY NUMBER: the same as URLs and
# socat write it.
address_in() { if [ "$1" = 4 ]; then echo "10.0.0.$2"; else echo "2001:db8::$2"; fi; }
at() { if [ "$1" = 4 ]; then address_in "$@"; else echo "[$(address_in "$@")]"; fi; }

# nat_group NAME NUMBER [LINE…]: a VIP group with one address of each family.
nat_group() {
  printf '[[vip]]\nname = "%s"\ninterface = "eth0"\naddresses = ["%s", "%s"]\n' "$1" "$(address_in 4 "$2")" "$(address_in 6 "$2")"
  printf '%s\n' "${@:3}"
}
# nat_service NAME GROUP LINE…: a NAT service on r1, r2 and r3 in both families, checked by HTTP.
nat_service() {
  local n family
  printf '[[service]]\nname = "%s"\nvip = "%s"\nscheduler = "rr"\nforward = "nat"\n' "$1" "$2" && printf '%s\n' "${@:3}"
  printf 'check = { type = "http", port = 80, interval = "%s" }\n' "${INTERVAL:-2s}"
  for n in 1 2 3; do for family in 4 6; do
    printf '[[service.server]]\nname = "r%d-v%d"\naddress = "%s"\nnode = "r%d"\n' $n $family "$(address_in $family 2$n)" $n
  done; done
}
all_in() { [ "$(status "${1:-d1}" '.cluster.revision as $new | all(.nodes[]; .revision == $new) and all(.services[].servers[]; .state == "in")')" = true ]; }
# nat_applied FILE: every node has the rules, and every server is in.
nat_applied() { show_output on d1 lvs-agent apply --prune "$1" && wait_until 20 all_in && sleep 1; }

# failures NAMESPACE URL: of 12 requests, which reach each server four times.
failures() { value failed "$(ip netns exec "$1" probe http "$2" --every 20 --for 0.24 --timeout 500)"; }
# return_path HOST: prints the rules, routes and tables that the agent installs for the return path.
return_path() { on "$1" sh -c '{ ip rule; ip -6 rule; } | grep 7400:; ip route show table all | grep "^default .* table"; nft list tables | grep lvs-agent-reply'; }
