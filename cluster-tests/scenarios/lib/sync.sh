# Library for connection sync ([ipvs.sync]). Source it after lib.sh.
# shellcheck shell=bash

# runs_backup_daemon DIRECTOR: true if its backup sync daemon runs.
# learning DIRECTOR: prints its resync log line since `mark`. learned DIRECTOR: true if there is
# one.
runs_backup_daemon() { on "$1" ipvsadm -L --daemon | grep -q "^backup"; }
learning() { logged "resynced connections from the other directors" "$1"; }
learned() { learning "$1" >/dev/null; }
# True if no director is degraded. Each is asked itself too, since r1 hears of a change later.
all_fit() { both sees_all_fit && sees_all_fit r1; }
