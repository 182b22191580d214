#!/bin/bash
# Run by scripts/tools/record-release inside the lab, with the released binary as the agent. Puts a
# cluster through every command of that release, and records the commands and the data directories.
# Usage: lab.sh FOLDER, where FOLDER/config holds the files that the release accepts.
set -euo pipefail
trap 'echo "recorder: line $LINENO failed: $BASH_COMMAND" >&2' ERR
set -o errtrace

out=$1 scratch=$(mktemp -d)
socket=/run/lvs-agent/agent.sock
cp "$out"/config/* "$scratch" && cd "$scratch"

cli() { on "$1" lvs-agent "${@:2}" >/dev/null; }
status() { on "$1" lvs-agent status --json 2>/dev/null | jq -e "$2" >/dev/null; }
await() {
  local tries
  for ((tries = 0; tries < 300; tries++)); do "$@" && return || sleep 0.2; done
  return 1
}

# record HOST ARG…: runs a command through a proxy, and appends its arguments, exit code, output
# and HTTP traffic to commands.jsonl. Warns unless the exit code is $EXIT, or 0.
record() {
  local host=$1 code=0 proxy
  shift
  rm -f requests responses && touch requests responses
  on "$host" socat -r "$scratch/requests" -R "$scratch/responses" UNIX-LISTEN:"$scratch/proxy",fork UNIX-CONNECT:$socket &
  proxy=$!
  await test -S proxy
  on "$host" env LVS_AGENT_SOCKET="$scratch/proxy" lvs-agent "$@" >stdout || code=$?
  kill $proxy && wait $proxy || true
  rm -f proxy
  [ $code = "${EXIT:-0}" ] || echo "recorder: warning: lvs-agent $* ended with $code" >&2
  jq -nc --argjson exit $code --rawfile stdout stdout --rawfile requests requests --rawfile responses responses \
    '{args: $ARGS.positional, $exit, $stdout, $requests, $responses}' --args -- "$@" >>"$out/commands.jsonl"
}

# get PATH: records a request for which no command is recorded.
get() {
  printf 'GET %s HTTP/1.1\r\nhost: agent\r\nconnection: close\r\n\r\n' "$1" >requests
  on d1 curl -sfi --unix-socket $socket "http://agent$1" >responses
  jq -nc --rawfile requests requests --rawfile responses responses '{$requests, $responses}' >>"$out/commands.jsonl"
}

# scrape: appends the metrics of both directors to metrics.txt.
scrape() {
  local host
  for host in d1 d2; do await on $host curl -sfk https://127.0.0.1:7480/metrics >>"$out/metrics.txt"; done
}

token() { on d1 lvs-agent token create --json --roles "$1" | jq -r .token; }
join() { cli "$1" join 10.0.0.11 --token "$(token "$2")"; }
settled() { await status d1 '.cluster.security.rotating == null and all(.nodes[]; .reachable)'; }

# exercise RUN NAME: changes members, rules, credentials and overrides. RUN is `record` or `cli`.
exercise() {
  local run=$1 name=$2
  $run d1 node rename-roles r3 --roles real-server,witness --json
  $run r3 leave --json
  sleep 2 && settled && join r3 real-server && settled
  $run d1 node remove r3 --yes --json
  sleep 5 && cli r3 leave --force && settled && join r3 real-server && settled

  cli d1 apply basic.toml
  sed 's/weight = 3/weight = 4/' cluster.toml >edited.toml
  cli d1 apply edited.toml
  cli d1 apply cluster.toml

  $run d1 token create --json --ttl 30d --uses 3 --roles director,witness
  $run d1 token revoke "$(on d1 lvs-agent token create --json | jq -r .id)" --json
  $run d1 identity create "admin-$name" --admin --ttl 365d --json
  cli d1 identity create "reader-$name" --read-only
  cli d1 identity create "revoked-$name"
  $run d1 identity revoke "revoked-$name" --json

  $run d1 server add http/extra 10.0.0.29 agentless=true --json
  $run d1 server set http/extra weight=2 --json
  $run d1 server remove http/extra --json
  $run d1 node label r1 role=web --json
  $run d1 node label r1 --remove role --json
  $run d1 enable r1 --node r2 --json
  # These stay in the state: a selected server, a token's label and a server that drains.
  cli d1 node label r2 tier=app
  $run d1 token create --json --ttl 30d --label tier=app
  cli d1 server add unchecked/old 10.0.0.28 agentless=true
  $run d1 server remove unchecked/old --drain 1h --message "retire $name" --json
  $run d1 weight r1 --reset --json
  $run d1 enable 10.0.0.21 --json
  $run d1 maintenance off r2 --json
  $run d1 drain echo/r1 --json
  $run d1 disable spare --service http --json
  $run d1 weight http/r1 7 --json
  $run d1 maintenance on r2 --json
  $run d1 drain echo/r1 --reason "deploy $name" --json
  $run d1 maintenance on r2 --reason "repair $name" --json
  # Lets verdicts settle.
  sleep 10
}

# leave_unconfirmed RUN: returns to cluster.toml by a change that waits for `confirm`.
leave_unconfirmed() {
  cli d1 server set http/r2 weight=5
  $1 d1 apply cluster.toml --confirm-within 1h --message pending --json
}

sysctls() { on "$1" sysctl -e net.ipv4.conf.{all,lo}.arp_{ignore,announce} net.ipv4.vs.{expire_nodest_conn,conn_reuse_mode}; }

# describe STATE HOST: saves the release's own report of its state.
describe() {
  local folder=$out/states/$1-$2
  mkdir -p "$folder"
  on "$2" lvs-agent status --json | jq -c . >"$folder/status.json"
  on d1 lvs-agent export >"$folder/export.toml"
  on d1 lvs-agent token list --json | jq . >"$folder/tokens.json"
  on d1 lvs-agent identity list --json | jq . >"$folder/identities.json"
  on d1 lvs-agent history --json | jq . >"$folder/history.json"
}

# copy STATE HOST: keeps the data directory, and the original values of the sysctls that differ now.
copy() {
  local folder=$out/states/$1-$2
  on "$2" cp -r /var/lib/lvs-agent "$folder/data"
  cp /proc/sys/kernel/random/boot_id "$folder/boot_id"
  grep -vxFf <(sysctls "$2") "sysctls-$2" >"$folder/original-sysctls" || true
}

on r1 sysctl -qw net.ipv4.conf.lo.arp_announce=1
sysctls d1 >sysctls-d1 && sysctls r1 >sysctls-r1
on d2 sed -i '1i zone = "rack-2"' /etc/lvs-agent/agent.toml
for host in d1 d2; do
  on $host openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=$host \
    -addext subjectAltName=IP:127.0.0.1 -keyout /etc/lvs-agent/http.key -out /etc/lvs-agent/http.crt 2>/dev/null
  printf '%s\n' '[http]' 'listen = "127.0.0.1:7480"' 'certificate = "/etc/lvs-agent/http.crt"' 'key = "/etc/lvs-agent/http.key"' >settings
  sed -n '/^\[bgp\]/,${/^router_id/!p}' agent-45-bgp.toml >>settings
  printf '%s\n' '[[notify]]' 'url = "http://10.0.0.10:9093/hook"' \
    '[[notify]]' 'url = "http://10.0.0.10:9093"' 'format = "alertmanager"' >>settings
  on $host sh -c 'cat >>/etc/lvs-agent/agent.toml' <settings
done
# A receiver that accepts everything, so that the directors keep their files about notifications.
printf 'HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 0\r\n\r\n' >accepted
on c socat TCP-LISTEN:9093,fork,reuseaddr SYSTEM:"cat $scratch/accepted; cat >/dev/null" 2>/dev/null &
start-agent d1 d2 r1 r2 r3
for host in d1 d2 r1 r2 r3; do await cli $host version && await on $host test -S $socket; done
scrape

EXIT=5 record d1 token list --json
record d1 init --json
await status d1 .cluster.quorum
join d2 director
record r1 join 10.0.0.11 --token "$(token real-server)" --json
join r2 real-server && join r3 real-server && settled
# Each takes a minute, which costs less before there are health checks.
record d1 keys rotate --json && settled
record d1 ca rotate --json && settled
record d1 timing wan --json && sleep 10 && settled
record d1 timing lan --json && sleep 10 && settled
record d1 timing --json
record d1 explain --code service_down --json
record d1 plan --offline cluster.toml
EXIT=10 record d1 plan cluster.toml --exit-code --json
record d1 apply cluster.toml --if-revision 0 --json
EXIT=10 record d1 plan basic-edited.toml --exit-code --json
EXIT=5 record d1 apply basic.toml --if-revision 99 --json
EXIT=2 record d1 apply agent-10-basic.toml --json
EXIT=5 record d1 node allow r3 --json
exercise record first

on d1 curl -sf --unix-socket $socket http://agent/v1/openapi.json >"$out/openapi.json"
record d1 version --json
record d1 status --json
record r1 status --json
record d1 export
record d1 history --diff --json
record d1 diff --json
EXIT=2 record d1 rollback 999 --json
record d1 node list --json
record d1 token list --json
record d1 identity list --json
record d1 status --service nat --json
record d1 events --since 1h --json
record d1 explain http/r1 --json
record d1 explain web --json
EXIT=1 record d1 verify --json
record d1 switchover web --json
record d1 ipvs list --all --stats
record d1 ipvs list --conn --all
record d1 ipvs zero --all
record d1 check check.toml --json
record d1 --config new.toml configure --roles director --address 192.0.2.11 --node d1 --dry-run --no-service --json
get '/v1/next-holder?group=web'
get /v1/maintenance
on c probe tcp "$VIP:80" --every 100 --for 5 >/dev/null &
sleep 1
EXIT=11 record d1 drain http/r1 --wait --timeout 1s --json
wait $! || true
cli d1 enable http/r1

record d1 init --if-needed --json
record r1 join 10.0.0.11 --if-needed --json
record d1 status r1 --json
record d1 explain http --json
record d1 explain d2 --json
record d1 stats --json
record d1 ipvs list --conn --all --json
record d1 export --json
record d1 plan --offline cluster.toml --json
EXIT=2 record d1 explain nothing --json

record d1 import keepalived keepalived.conf --node d1=10.0.0.11 --modernize --json
record d1 ipvs save --from cluster.toml

record d1 vip add mail addresses=10.0.0.130 interface=eth0 --json
record d1 pool add mail select.tier=mail --json
record d1 service add smtp vip=mail port=25 pool=mail forward=dr --json
record d1 service set smtp scheduler=rr --json
record d1 rollback --json
EXIT=5 record d1 plan cluster.toml --strict --json
record d1 service remove smtp --json
record d1 pool remove mail --json
record d1 vip remove mail --json
record d1 export --revision 1 --json
record d1 validate cluster.toml --json

on d1 sed -i '1i cluster_file = "/etc/lvs-agent/cluster.toml"' /etc/lvs-agent/agent.toml
on d1 cp agent-10-basic.toml /etc/lvs-agent/cluster.toml
EXIT=2 record d1 reload --json
# The last one leaves d1's record of its cluster file in the data directory.
for file in cluster.toml edited.toml cluster.toml; do
  on d1 cp $file /etc/lvs-agent/cluster.toml
  record d1 reload --json
done
get /v1/reload
get /v1/restarts

record d1 upgrade status --json
record d1 upgrade finish --json
record d1 backup recorded.backup --json
EXIT=2 record d1 health --json
leave_unconfirmed record

# A log from its first entry, copied while the agent runs: what a power cut leaves behind.
sleep 5
scrape
describe log d1
cli d1 backup "$scratch/backup" && cp backup "$out/states/log-d1/"
copy log d1

# A snapshot is made every 500 entries. Revoking an unknown token makes an entry too.
for ((n = 0; n < 520; n++)); do echo 'url = http://agent/v1/tokens/0123456789abcdef'; done |
  on d1 curl -s --unix-socket $socket -X DELETE -K - >/dev/null
record d1 confirm --json
exercise cli second
leave_unconfirmed cli && sleep 1
describe snapshot d1 && describe snapshot r1
stop-agent r1 && copy snapshot r1
stop-agent d1 && copy snapshot d1

# keep HOST FILE…: saves files that only rare events leave in a data directory.
keep() {
  local file
  mkdir -p "$out/rare-files"
  for file in "${@:2}"; do
    await on "$1" cp "/var/lib/lvs-agent/$file" "$out/rare-files/" 2>/dev/null || echo "recorder: warning: $1 has no $file" >&2
  done
}

# d2 ends its maintenance without a quorum.
start-agent d1 r1 && settled
cli d1 maintenance on d2 --force
await status d2 '.nodes[] | select(.name == "d2") | .maintenance_since_unix_s'
stop-agent d1 && stop-agent r1 && await status d2 '.cluster.quorum == false'
cli d2 maintenance off
keep d2 maintenance-ended.json

# d1 and r1 make a change that d2 misses, and that its recovery discards.
stop-agent d2 && start-agent d1 r1
await status d1 .cluster.quorum
cli d1 confirm
cli d1 server set http/r2 weight=6
stop-agent d1 && stop-agent r1 && start-agent d2
await status d2 .cluster.id
cli d2 recover --yes
start-agent d1 r1
keep d1 discarded.state discarded.toml
settled
# Only a node that would join again by itself records that it has left.
token real-server | on r3 sh -c 'umask 077 && cat >/etc/lvs-agent/join.token'
on r3 sed -i -e '/^seeds/d' -e '1i token_file = "/etc/lvs-agent/join.token"\nseeds = ["10.0.0.11"]' /etc/lvs-agent/agent.toml
stop-agent r3 && start-agent r3 && await status r3 .cluster.quorum
cli r3 leave
keep r3 left

record r2 withdraw --json
