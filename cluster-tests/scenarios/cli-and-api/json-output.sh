#!/bin/bash
# With --json, results, warnings and errors are JSON, and `changed` is true only if something
# changed. `status` and `explain` show traffic, and take the name of a service or node.
# lab: -- runs about a hundred commands
. "$(dirname "$0")/../../lib.sh"

# run HOST ARG…: runs a command with --json, and sets $CODE. Its output is in $SCRATCH/out and err.
run() { on "$1" lvs-agent "${@:2}" --json >"$SCRATCH/out" 2>"$SCRATCH/err" </dev/null; CODE=$?; }
# Slurping fails on anything but JSON.
is() { jq -se "$2" "$SCRATCH/$1" >/dev/null || { head -c 600 "$SCRATCH/out" "$SCRATCH/err" && false; }; }
succeeded() { is out "$CODE == 0 and length == 1 and (.[0] | $1)" && is err 'all(has("warning"))'; }
# prints TEST HOST ARG…: stdout is one document for which the jq expression TEST holds.
prints() { run "${@:2}"; expect "${*:3}: $1" succeeded "$1"; }
# idempotent HOST ARG…: the first run changes something, and the second does not.
idempotent() { prints '.changed == true' "$@" && prints '.changed == false' "$@"; }
# fails EXIT CODE HOST ARG…
fails() {
  run "${@:3}"
  expect "${*:4} fails with $2" is err "$CODE == $1 and (.[-1] | .code == \"$2\" and .exit_code == $1 and (.error | length) > 0 and (.details | type) == \"array\")"
  expect "and prints no result" is out 'length == 0'
}

expect "the cluster serves" wait_until 20 serves
active=$(holder) && standby=$(other "$active")
cd "$SCRATCH" || exit 1

echo "== Traffic and names"
start probe on c probe http "http://$VIP/" --every 50 --for 60
start long on c probe tcp "$VIP:80" --connections 6 --every 1000 --for 60
sleep 6
show_output on r1 lvs-agent status --verbose
expect "status shows a server's connections and rate" grep -qE '^  r2 .* ready +[1-9][0-9]* +[1-9][0-9]* +[0-9.]+ k?B' last-output
expect "and the service's" grep -qE '^  traffic: [6-9] connections, [1-9][0-9]* new/s' last-output
prints '[.nodes[].name, .services[].servers[].name] == ["r2", "r2"]' d1 status r2
prints ".services == [] and [.nodes[].name] == [\"$standby\"]" d1 status "$standby"
prints '.services[0].traffic.open >= 6 and .counts.servers == 3' r1 status HTTP
prints 'map(.kind) == ["service"] and .[0].explanation.state == "3 of 3 servers in rotation"' d1 explain http
prints 'map(.kind) == ["node"] and any(.[0].explanation.entries[]; .lines == ["web: active"])' r1 explain "$active"
prints 'map(.kind) == ["server"]' d1 explain r1
prints 'map(.kind) == ["node"]' d1 explain r1 --only node
for name in http "$active" r1; do expect "explain $name as text" show_output on d1 lvs-agent explain "$name"; done

echo "== Reading"
prints '.services[0] | .port == 80 and .protocol == "tcp" and .servers[0].forward == "dr"' "$active" ipvs list
prints '.services[0] | .connections > 50 and .connections_per_s > 0' r1 stats
prints 'any(.connections[]; .state == "ESTABLISHED")' "$active" ipvs list --conn
prints '.connections == []' "$active" ipvs list --conn -t "$VIP:81"
prints '[.nodes[].node] == ["d1", "d2"]' r1 ipvs list --conn --all
end probe long
prints '.timeouts.tcp > 0' d1 ipvs list --timeouts
prints '.node == "d2" and [.daemons[].interface] == ["lo", "lo"]' d1 ipvs list --daemon --node d2
prints '.text | startswith("-A -t")' d1 ipvs save
prints '.valid and .servers == 3' c plan --offline "$LVS_LAB_CLUSTER"
prints '.kind == "agent" and .node == "d1"' d1 validate
prints '.findings | length > 0' r1 doctor
prints '.text | contains("[[vip]]")' d1 export
prints '.text | startswith("#!")' c realserver-script --os linux --vip "$VIP"

echo "== Changing"
sed 's/^weight = 1/weight = 2/' "$LVS_LAB_CLUSTER" >two.toml
on d1 lvs-agent ipvs save >rules
idempotent d1 apply two.toml
idempotent d1 export --output exported.toml
idempotent c ipvs restore rules --output restored.toml
for change in 'drain r1' 'disable r1' 'enable r1' 'weight r1 5' 'weight r1 --reset' 'maintenance on r2' 'maintenance off r2' \
  'server add http/r4 10.0.0.24' 'server remove http/r4 --if-exists' 'service set http scheduler=rr' \
  'rollback 2' 'pool add web' 'vip add mail addresses=10.0.0.101 interface=eth0' 'node label r1 role=web' 'schema cluster --output schema' \
  "switchover web --to $standby" 'node set-roles r3 --roles real-server,witness'; do
  # shellcheck disable=SC2086
  idempotent d1 $change
done
on d1 lvs-agent server set http/r1 weight=4 --confirm-within 5m >/dev/null
idempotent d1 confirm
prints '.revisions | length > 5' r1 history
prints '.changes | length == 1' r1 diff
prints '.changed == false and .token == null and .node == "d1"' d1 init --if-needed
prints '.changed == false' r1 join 10.0.0.12 --if-needed
for change in 'ipvs zero --all' 'identity create ann' 'identity revoke ann' 'backup backup' 'keys rotate' 'token create'; do
  # shellcheck disable=SC2086
  prints '.changed == true' d1 $change
done
prints '.changed == true' d1 token revoke "$(jq -r .id out)"
prints '.changed == false' d1 upgrade finish
idempotent r3 withdraw
prints '.changed == true' r3 leave
set_roles r2 director
prints '.changed == true' r2 leave
stop-agent r2 && start-agent r2 && wait_until 10 answers r2
idempotent r2 init --if-needed

echo "== Errors"
printf '[[vip]]\nname = "a\\u001b[2J"\ncolour = 1\n' >bad.toml
fails 2 invalid d1 apply bad.toml
expect "every problem is a detail" is err '.[0].details | length >= 2'
fails 2 invalid c plan --offline bad.toml
fails 2 invalid d1 status --no-such-option
fails 2 invalid d1 no-such-command
fails 2 invalid d1 ipvs
fails 2 invalid d1 weight r1 heavy
fails 2 invalid d1 status nothing
fails 3 not_reachable c status
fails 5 refused d1 init
fails 5 refused r1 drain r1
fails 5 refused r2 join 10.0.0.11 --if-needed
run d1 health --no-such-option
expect "health reports a usage error as unknown" is out "$CODE == 3 and .[0].health == \"unknown\""
