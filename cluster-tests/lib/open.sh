# Sourced after lib.sh by scenarios that keep connections open while something happens.
# shellcheck shell=bash

# opened ADDRESS:PORT…: twelve connections to each, which send every 50 ms until `survived`.
opened() {
  local at
  OPEN=("$@")
  for at in "$@"; do start "open-$at" on c probe tcp "$at" --connections 12 --every 50 --for 600; done
  sleep 0.5
}
# survived NAME STALL_MS: expects all connections to be alive, with no echo slower than STALL_MS.
survived() {
  local at lost=0 stall=0
  sleep 1
  for at in "${OPEN[@]}"; do end "open-$at"; done
  for at in "${OPEN[@]}"; do
    collect "open-$at" >/dev/null
    [ "$(value alive "$LINE")" = 12 ] || { echo "$at: $LINE" && lost=$((lost + 1)); }
    [ "$(value stall_ms "$LINE")" -le $stall ] || stall=$(value stall_ms "$LINE")
  done
  expect_eq "$1: services that lost connections" $lost 0
  expect_le "$1.stall_ms" $stall "$2"
}
# could_take DIRECTOR: true if it is eligible for the first VIP group and no director is degraded.
could_take() { [ "$(status r1 ".vips[0] | (.could_hold | index(\"$1\") != null) and .less_fit == []")" = true ]; }
# mapping URL: the servers that answer twelve clients; `more_clients` gives c their addresses.
more_clients() { local n && for n in {201..212}; do on c ip addr add "10.0.0.$n/24" dev eth0; done; }
mapping() { local n && for n in ${CLIENTS:-$(seq 201 212)}; do on c curl -s -m 1 --interface "10.0.0.$n" "$1" || echo none; done | xargs; }
# marks HOST ADDRESS MARK: packets to the address get the mark.
marks() { on "$1" nft "add table inet marks; add chain inet marks marks { type filter hook prerouting priority 0; }; add rule inet marks marks ip daddr $2 meta mark set $3"; }
