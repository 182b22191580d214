# Library for quorum loss: r1 to r3, three of five voters, lose power, and the non-voter r4 is the
# only server left. Source it after lib.sh.
# shellcheck shell=bash

five_voters

lose_majority() { local server && for server in r1 r2 r3; do power-off $server; done; }
regain_majority() { local server && for server in r1 r2 r3; do power-on $server; done; }

# add_r4: adds r4 to the service, using $SCRATCH/four.toml.
add_r4() {
  {
    cat "$LVS_LAB_CLUSTER"
    grep -q '"r4"' "$LVS_LAB_CLUSTER" || printf '\n  [[service.server]]\n  name = "r4"\n  address = "%s"\n' "$(address r4)"
  } >"$SCRATCH/four.toml"
  expect "a fourth server, which does not vote, serves too" show_output on d1 lvs-agent apply "$SCRATCH/four.toml"
  expect "both directors send to it" wait_until 10 both sends_to r4
}
# uses_only_r4 DIRECTOR: true if only r4 is in rotation.
uses_only_r4() { sends_to "$1" r4 && not sends_to "$1" r1 && not sends_to "$1" r2 && not sends_to "$1" r3; }
