# Library for connection sync. Source it after lib.sh.
# shellcheck shell=bash

# runs_backup_daemon DIRECTOR: true if its backup sync daemon runs.
# learning DIRECTOR: prints its resync log line since `mark`. learned DIRECTOR: true if there is
# one.
runs_backup_daemon() { on "$1" ipvsadm -L --daemon | grep -q "^backup"; }
learning() { logged "resynced connections from the other directors" "$1"; }
learned() { learning "$1" >/dev/null; }
# True if no director is degraded. Each is asked itself too, since r1 hears of a change later.
all_fit() { both sees_all_fit && sees_all_fit r1; }
# relays DIRECTOR: true if both daemons run on its lo. no_daemons DIRECTOR: true if none runs.
relays() { [ "$(on "$1" ipvsadm -L --daemon | grep -c mcast=lo)" = 2 ]; }
no_daemons() { [ -z "$(on "$1" ipvsadm -L --daemon)" ]; }
# resting PORT: opens a connection from this port, which sends one line and then rests.
resting() { start "rest-$1" on c perl -MIO::Socket::INET -e '$s = IO::Socket::INET->new(PeerAddr => $ARGV[0], PeerPort => 80, LocalPort => $ARGV[1]) or die $!; syswrite $s, "x\n"; sleep 600' "$VIP" "$1"; }
knows_port() { on "$1" ipvsadm -Lnc | grep -q ":$2 .*$VIP"; } # DIRECTOR PORT
