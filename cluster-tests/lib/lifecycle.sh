# Library for upgrade, backup, recovery and restored machines. Source it after lib.sh.
# shellcheck shell=bash

DATA=/var/lib/lvs-agent
CLUSTER_FILE=$(readlink -f "$(dirname "${BASH_SOURCE[0]}")/../cluster.toml")

voters() { status "$1" '.cluster.voters | join(" ")'; }
has_quorum() { [ "$(status "$1" .cluster.quorum)" = true ]; }
# agree HOST COUNT: true if HOST has a quorum and reaches COUNT nodes, all with the same log index
# and state hash.
agree() {
  [ "$(status "$1" '[.nodes[] | select(.reachable) | [.applied_index, .state_hash]] as $seen
    | if .cluster.quorum and ($seen | unique | length) == 1 and $seen[0][1] then $seen | length else 0 end')" = "$2" ]
}
# with_weight N: the lab's cluster file with another weight. apply_weight HOST N applies it.
with_weight() { sed "s/^weight = .*/weight = $1/" "$CLUSTER_FILE"; }
apply_weight() { with_weight "$2" | on "$1" lvs-agent apply - >/dev/null 2>&1; }
# take_image HOST NAME and restore_image HOST NAME: snapshot and restore the data directory.
take_image() { on "$1" tar -C $DATA -cf - . >"$SCRATCH/$2.tar"; }
restore_image() { on "$1" sh -c "rm -rf $DATA/* && tar -C $DATA -xf -" <"$SCRATCH/$2.tar"; }
# roll_back HOST NAME: restores a snapshot and reboots the host.
roll_back() { stop-agent "$1" --signal KILL && restore_image "$1" "$2" && power-off "$1" && power-on "$1"; }
# settings HOST: prints the state that a backup must restore.
settings() {
  on "$1" lvs-agent export 2>/dev/null
  status "$1" '[.cluster.id, .cluster.security.authority] | @tsv'
  on "$1" lvs-agent token list --json | jq -c '.[] | [.id, .roles, .uses_left]'
  on "$1" lvs-agent identity list --json | jq -c '.[] | [.name, .access, .certificate]'
}
