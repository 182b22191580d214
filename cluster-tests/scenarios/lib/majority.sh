# Sourced after lib.sh by scenarios in which r1 to r3, three of five voters, lose their power: r4 serves alone then, and does not vote.
# shellcheck shell=bash

five_voters

lose_majority() { local server && for server in r1 r2 r3; do power-off $server; done; }
regain_majority() { local server && for server in r1 r2 r3; do power-on $server; done; }

# add_r4: makes r4 a server like the others, by $SCRATCH/four.toml.
add_r4() {
  {
    cat "$LVS_LAB_CLUSTER"
    grep -q '"r4"' "$LVS_LAB_CLUSTER" || printf '\n  [[service.server]]\n  name = "r4"\n  address = "%s"\n' "$(address r4)"
  } >"$SCRATCH/four.toml"
  expect "a fourth server, which does not vote, serves too" said on d1 lvs-agent apply "$SCRATCH/four.toml"
  expect "both directors send to it" wait_until 10 both sends_to r4
}
# alone_serves DIRECTOR: it sends to r4 and to no other.
alone_serves() { sends_to "$1" r4 && not sends_to "$1" r1 && not sends_to "$1" r2 && not sends_to "$1" r3; }
