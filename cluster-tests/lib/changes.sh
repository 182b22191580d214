# Library for scenarios that change the configuration under traffic. Source it after lib.sh.
# shellcheck shell=bash

# exits CODE NAME CMD…: expects this exit code, and shows the output. said WORDS: expects that output
# to match WORDS (an extended regular expression).
exits() { show_output "${@:3}"; expect_eq "the exit code of $2" $? "$1"; }
said() { expect "it says: $1" grep -qE -- "$1" "$SCRATCH/last-output"; }
# edited NAME SED_ARGUMENT…: writes $SCRATCH/NAME.toml, an edited copy of the lab's cluster file.
edited() { sed "${@:2}" "$LVS_LAB_CLUSTER" >"$SCRATCH/$1.toml"; }
# newest HOST JQ: queries the newest entry of the host's history.
newest() { on "$1" lvs-agent history --json -n 1 | jq -r ".revisions[0] | $2"; }
# has_lab_file HOST: true if the configuration is that of the lab's cluster file.
has_lab_file() { on "$1" lvs-agent plan --exit-code "$LVS_LAB_CLUSTER" >/dev/null 2>&1; }
# dest_column DIRECTOR SERVER N: prints column N of the server's line in `ipvsadm -Ln`, for port 80.
dest_column() { on "$1" ipvsadm -Ln | awk -v server="$(address "$2"):80" -v at="$3" '$1 == "->" && $2 == server { print $at }'; }
weighs() { [ "$(dest_column "$1" "$2" 4)" = "$3" ]; }
has_connections() { [ "$(dest_column "$(holder)" "$1" 5)" = "$2" ]; }
