# Fills the disks of hosts.
# shellcheck shell=bash

DATA=/var/lib/lvs-agent
fill() { on "$1" sh -c "cat /dev/zero >>$DATA/ballast" 2>/dev/null; }
# Truncating a file to its length frees the space that is reserved beyond it.
take_reserve() { on "$1" sh -c "truncate -s +1 $DATA/raft.redb && truncate -s -1 $DATA/raft.redb"; }
log_waits() { logged "stores no changes" "$1" >/dev/null; }
# exhaust DIRECTOR FILE: applies FILE with large additions until its Raft log has no room.
exhaust() {
  local round
  take_reserve "$1" && fill "$1"
  mark
  for round in {1..60}; do
    head -c 20000 /dev/urandom | base32 -w 800 | awk '{ printf "[check.c%d]\ntype = \"http\"\npath = \"/%s\"\n", NR, $0 }' |
      cat "$2" - >"$SCRATCH/long.toml"
    on "$(other "$1")" lvs-agent apply "$SCRATCH/long.toml" >"$SCRATCH/applied" 2>&1 || cat "$SCRATCH/applied"
    ! log_waits "$1" || return 0
  done
  give_up "the log of $1 still has room"
}
# follows_health DIRECTOR SERVER: true if the server leaves the rotation after a crash, and returns.
follows_health() { crash-web "$2" && wait_until 5 not sends_to "$@" && start-web "$2" && wait_until 15 sends_to "$@"; }
