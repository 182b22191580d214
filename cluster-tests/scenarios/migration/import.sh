#!/bin/bash
# An imported keepalived.conf or ldirectord.cf gives the IPVS table that the original program makes,
# both in `ipvs save --from` and on a director. The command has its exit codes and output files.
# lab: --ci --timeout 120 --packages ldirectord:ldirectord
. "$(dirname "$0")/../../lib.sh"

fixtures=$(realpath "$(dirname "$0")/../../fixtures/import")
# Take d2 out of the cluster, so that the agent leaves its table alone.
show_output on d2 lvs-agent leave --yes || give_up "d2 does not leave"

table() { on "$1" ipvsadm -Sn | without_fallback | sort; }
has_saved_table() { table "$1" | cmp -s "$SCRATCH/saved" -; }
expect_table() {
  expect "$1" wait_until 20 has_saved_table "$2"
  table "$2" | diff "$SCRATCH/saved" - || tail -n 15 "$SCRATCH/$name.log"
}

# keepalived skips executable files.
cp -r "$fixtures" "$SCRATCH/import" && find "$SCRATCH/import" -type f -exec chmod 644 {} +
for file in "$SCRATCH"/import/*.conf "$SCRATCH"/import/*.cf; do
  name=$(basename "$file")
  case $name in
  *.conf) tool=keepalived && original=(keepalived -nlC -f "$file" -p "$SCRATCH/pid" -c "$SCRATCH/checker.pid") ;;
  *) tool=ldirectord && original=(ldirectord -d "$file" start) ;;
  esac
  on d1 lvs-agent import $tool "$file" >"$SCRATCH/cluster.toml" 2>"$SCRATCH/report"
  expect_eq "$name: the exit code" $? 0
  sed -n '/^Unsupported/,$p' "$SCRATCH/report"
  on d1 lvs-agent ipvs save --from "$SCRATCH/cluster.toml" | without_fallback | sort >"$SCRATCH/saved"
  expect "$name: it has servers" grep -q '^-a' "$SCRATCH/saved"

  on d2 ipvsadm -C
  # shellcheck disable=SC2016
  on d2 sh -c 'echo $$ >"$0" && exec "$@"' "$SCRATCH/original.pid" "${original[@]}" >"$SCRATCH/$name.log" 2>&1 &
  expect_table "$name: $tool makes the table that \`ipvs save --from\` prints" d2
  kill "$(cat "$SCRATCH/original.pid")"
  wait $!

  expect "$name: the file is applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/cluster.toml"
  expect_table "$name: and gives the director that table" d1
done

import() { on d1 lvs-agent import keepalived "$@"; }
code_of() { "$@" >"$SCRATCH/stdout" 2>"$SCRATCH/stderr" || echo $?; }
{ echo 'net_namespace blue' && cat "$fixtures/groups.conf"; } >"$SCRATCH/partly.conf"
expect_eq "something unsupported" "$(code_of import "$SCRATCH/partly.conf")" 12
expect "the cluster file is still printed" on d1 lvs-agent validate "$SCRATCH/stdout"
expect "the report names the line" grep -q 'partly.conf:1: net_namespace blue' "$SCRATCH/stderr"
expect_eq "another tool's file" "$(code_of import "$fixtures/services.cf")" 2
expect "prints nothing" not test -s "$SCRATCH/stdout"

written() { import "$fixtures/groups.conf" --output-dir "$SCRATCH/out" --node lb1=10.0.0.11 --json "$@"; }
expect_eq "--output-dir writes files" "$(written | jq .changed)" true
expect "its agent.toml is valid" on d1 lvs-agent validate "$SCRATCH/out/lb1/agent.toml"
expect_eq "a second run changes nothing" "$(written | jq .changed)" false
echo '# edited' >>"$SCRATCH/out/cluster.toml"
expect_eq "an edited file is not replaced" "$(code_of written)" 5
expect "it keeps the edit" grep -q edited "$SCRATCH/out/cluster.toml"
expect_eq "--force replaces it" "$(written --force | jq .changed)" true
