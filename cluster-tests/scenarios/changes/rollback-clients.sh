#!/bin/bash
# Every kind of rollback moves a persistent client off the rejected server at once: one that would
# drain, one that drains already, and one that returns to weight 0.
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/changes.sh"

# pool NAME SERVER:WEIGHT…: writes NAME.toml, a persistent service that drains for an hour.
pool() {
  local entry server
  {
    sed -e '/^\[\[service.server\]\]/,$d' -e 's/^scheduler = .*/&\ndrain_removed = "1h"\npersistence = { timeout = "1h" }/' "$LVS_LAB_CLUSTER"
    for entry in "${@:2}"; do
      server=${entry%:*}
      printf '[[service.server]]\nname = "%s"\naddress = "%s"\nweight = %s\n' "$server" "$(address "$server")" "${entry#*:}"
    done
  } >"$SCRATCH/$1.toml"
}
applied() { on d1 lvs-agent apply --wait "${@:2}" "$SCRATCH/$1.toml" >/dev/null || give_up "cannot apply $1"; }
served_by() { [ "$(requests "$1" "$(on c probe http "http://$VIP/" --every 100 --for 1)")" -ge 9 ]; }
revision() { newest d1 .revision; }
has_expired() { [ "$(newest d1 .source)" = unconfirmed ]; }
# sticks_to SERVER: the client's template moves there, because r1 has left IPVS for a moment.
sticks_to() {
  on d1 lvs-agent disable r1 >/dev/null
  expect "the client uses $1" wait_until 5 served_by "$1"
  on d1 lvs-agent enable r1 >/dev/null
}
returns() { expect "the client is back on r1" wait_until 2 served_by r1; }

expect "the cluster serves" wait_until 20 serves
pool good r1:1 && pool second r2:1 && pool third r3:1 && pool idle r1:1 r2:0 && pool shifted r1:0 r2:1

echo "== The deadline"
applied good --drain 0
applied second --drain 0 --confirm-within 4s
expect "the client uses r2" served_by r2
expect "the change is undone" wait_until 5 has_expired
returns

echo "== By hand, past a server that drains"
good=$(revision)
applied second --drain 0
expect "the client uses r2" served_by r2
applied third
expect "the client stays on r2 while it drains" served_by r2
exits 0 rollback on d2 lvs-agent rollback --wait "$good"
returns
exits 0 "disabling the removed servers" on d1 lvs-agent disable r2 r3
expect_eq "the draining servers" "$(on d1 lvs-agent history --json | jq -c .draining)" "[]"

echo "== A server that returns to weight 0"
applied idle
applied shifted
sticks_to r2
exits 0 rollback on d1 lvs-agent rollback --wait
returns
exits 0 verify on d1 lvs-agent verify
applied shifted
expect "r2 has its weight again" both weighs r2 1
