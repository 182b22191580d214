#!/bin/bash
# ipvsadm rule files and scripts in various styles convert to cluster files that produce the same
# table as ipvsadm does. A table survives save and restore.
. "$(dirname "$0")/../../lib.sh"

here=$(realpath "$(dirname "$0")/..")
# Take d2 out of the cluster, so that the agent leaves its table alone.
show_output on d2 lvs-agent leave --yes || give_up "d2 does not leave"

table() { on "$1" ipvsadm -Sn | without_fallback | sort; }
# by_ipvsadm FILE: loads FILE on d2 with ipvsadm, which does not accept comments. A script's errors
# are ignored, since it may call programs that the lab lacks.
by_ipvsadm() {
  on d2 ipvsadm -C
  case $1 in
  *.sh) on d2 sh "$1" >"$SCRATCH/script" 2>&1 ;;
  *) grep -v '^ *#' "$1" | on d2 ipvsadm -R ;;
  esac
  table d2 >"$SCRATCH/theirs" && [ -s "$SCRATCH/theirs" ]
}
restored() { on d1 lvs-agent ipvs restore - <"$1" >"$SCRATCH/cluster.toml" 2>"$SCRATCH/passed-over" || { cat "$SCRATCH/passed-over" && return 1; }; }
is_same() { table d1 | cmp -s "$SCRATCH/theirs" -; }
# `ipvs save` includes thresholds, which ipvsadm can restore but does not save.
saved() { on d2 lvs-agent ipvs save | sort; }
chained() {
  saved >"$SCRATCH/saved" && on d2 ipvsadm -C && on d2 ipvsadm -R <"$SCRATCH/in-order" && saved | diff "$SCRATCH/saved" - >&2
}

# LVS_RULE_FILES names additional files to test.
# shellcheck disable=SC2086
for file in "$here"/../fixtures/ipvsadm/* ${LVS_RULE_FILES:-}; do
  name=$(basename "$file")
  expect "$name: ipvsadm takes it" by_ipvsadm "$file"
  if ! restored "$file"; then verdict no "$name: it becomes a cluster file" && continue; fi
  expect "$name: the file is applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/cluster.toml"
  expect "$name: and gives the director the table that ipvsadm makes" wait_until 15 is_same
  is_same || table d1 | diff "$SCRATCH/theirs" -
  on d2 lvs-agent ipvs save >"$SCRATCH/in-order"
  expect "$name: saved, restored by ipvsadm, and saved again it is the same" chained
done

# Thresholds, which only `ipvs save` prints.
on d2 ipvsadm -C
on d2 ipvsadm -A -t 10.0.0.101:80 -s wlc
on d2 ipvsadm -a -t 10.0.0.101:80 -r 10.0.0.21:80 -g -x 100 -y 50
on d2 lvs-agent ipvs save >"$SCRATCH/in-order"
expect "thresholds are saved" grep -q -- "-x 100 -y 50" "$SCRATCH/in-order"
expect "and restored by ipvsadm" chained

# Timeouts and sync daemons become cluster-wide IPVS settings.
{
  echo "--set 1200 0 77"
  for state in master backup; do echo "--start-daemon $state --mcast-interface eth0 --syncid 7"; done
  echo "-A -t 10.0.0.101:80 -s rr"
} >"$SCRATCH/set.rules"
expect "time-outs and daemons are restored" restored "$SCRATCH/set.rules"
expect "nothing is skipped" not test -s "$SCRATCH/passed-over"
expect "they are applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/cluster.toml"
has_set() {
  on d1 ipvsadm -L --timeout | grep -q ": 1200 120 77$" && [ "$(on d1 ipvsadm -L --daemon | grep -c "mcast=eth0, syncid=7,")" = 2 ]
}
expect "and a director has them" wait_until 10 has_set

# Unreadable input is reported with its line and a workaround.
# shellcheck disable=SC2016
printf 'VIP=$(hostname -i)\nipvsadm -A -t $VIP:80 -s rr\n' >"$SCRATCH/dynamic.sh"
refused "a variable that is set at run time" "dynamic.sh:2: .*ipvsadm -S -n" on d1 lvs-agent ipvs restore "$SCRATCH/dynamic.sh"
printf -- '-A -t www.nowhere.invalid:80 -s rr\n' >"$SCRATCH/named.rules"
refused "an unresolvable name" "named.rules:1: .*ipvsadm -S -n" on d1 lvs-agent ipvs restore "$SCRATCH/named.rules"
