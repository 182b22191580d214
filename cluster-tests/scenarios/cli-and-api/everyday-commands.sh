#!/bin/bash
# The lists, addresses in place of names, `enable --wait` in a deploy, and `events` for one name and
# period. A command that waits says so without a terminal, and mistakes get the next step.
. "$(dirname "$0")/../../lib.sh"

# runs EXIT HOST ARG…: runs a command. said WORDS: its output matches WORDS (an extended regular
# expression).
runs() {
  local code=0
  echo "$2\$ lvs-agent ${*:3}"
  show_output on "$2" lvs-agent "${@:3}" || code=$?
  expect_eq "the exit code of ${*:3}" $code "$1"
}
said() { expect "it says '$1'" grep -qE -- "$1" "$SCRATCH/last-output"; }
subjects() { ask r1 events --json "$@" | jq -r .subject | sort -u | xargs; }

expect "the cluster serves" wait_until 20 serves
active=$(holder) && standby=$(other "$active")

echo "== Lists"
runs 0 d1 node label 10.0.0.21 10.0.0.22:7400 role=app
runs 0 d1 pool add app select.role=app
runs 0 d1 server add --pool app/r3 10.0.0.23
runs 0 d1 service add echo vip=web port=7 pool=app --wait
runs 0 r1 server list
said '^http/r2 +10.0.0.22:80 +1 +[0-9-]+ +in$'
runs 0 r1 service list
said '^http +web +tcp port 80 +wlc +dr +[0-9-]+ +3 of 3$'
runs 0 r1 vip list
said "^web +$VIP +eth0 +$active +$standby$"
runs 0 r1 pool list
said '^app +role=app +echo +r1, r2, r3$'
expect_eq "the servers of $VIP:7" "$(on r1 lvs-agent server list --service "$VIP:7" --json | jq -r '.[] | .service + "/" + .name' | xargs)" "echo/r1 echo/r2 echo/r3"

echo "== A deploy, by the address that status prints"
runs 0 d1 drain 10.0.0.22:80 --wait
expect_eq "the drained servers" "$(status d1 '[.services[] | .name as $of | .servers[] | select(.maintenance.state) | $of + "/" + .name] | join(" ")')" http/r2
# The verdict is still "up" when the command starts.
crash-web r2
runs 14 d1 enable 10.0.0.22:80 --wait --timeout 4s
said '^\[ +2\.[0-9] s\] waiting for http/r2: '
said 'http/r2 is not back in rotation after 4s: .*(listens|refused)'
(sleep 3 && start-web r2) &
runs 0 d1 enable http/r2 --wait
expect "the active director sends to r2 when the command returns" sends_to "$active" r2
said '^http/r2 is back in rotation$'
runs 0 d1 maintenance on 10.0.0.23
runs 5 d1 enable r3 --wait
said 'lvs-agent maintenance off r3'
runs 0 d1 maintenance off 10.0.0.23:7400
runs 5 r2 drain r2
said 'lvs-agent maintenance on --wait'

echo "== Events"
sleep 1 && before=$(date -u +%T) && sleep 1
runs 0 d1 switchover "$VIP" --to "$(address "$standby"):7400"
expect "the VIP has moved" wait_until 5 holds "$standby"
runs 0 d1 server remove 10.0.0.23:80
sleep 2
runs 0 r1 events web --since "$before"
said "vip-taken +web: $standby took over"
said "^events from .*T$before.000Z to now \(UTC\)"
expect_eq "moves before that" "$(subjects web --kind vip-moved --until "$before")" ""
expect_eq "the subjects of $VIP:80" "$(subjects "$VIP:80" --kind server-down --since yesterday)" http/r2
runs 0 r1 events http/r2
said 'server-up +http/r2 is up \(200 in'
runs 2 r1 events wbe
runs 0 r1 events --kind rules
said 'revision 1 by root on d1: added VIP web, service http$'
runs 0 r1 history
said ' removed server http/r3$'

echo "== Waiting for a frozen agent"
worker=$(agent-pids r1 | sed -n 's/^worker //p')
for json in '' --json; do
  kill -STOP "$worker"
  (sleep 2.5 && kill -CONT "$worker") &
  on r1 lvs-agent vip list $json >"$SCRATCH/out" 2>"$SCRATCH/err$json"
  expect "vip list $json prints only its result on stdout" not grep -q waiting "$SCRATCH/out"
  sleep 2
done
expect "it says that it waits" grep -qx '\[ *2\.[0-9] s\] waiting for the agent' "$SCRATCH/err"
expect_eq "stderr with --json" "$(cat "$SCRATCH/err--json")" ""

echo "== Pipes and plain terminals"
expect "a watch ends with its reader" timeout 10 bash -c 'on d1 lvs-agent status --watch | head -n 1'
for term in xterm dumb; do script -qec "on d1 env -u NO_COLOR TERM=$term lvs-agent status" "$SCRATCH/$term" >/dev/null </dev/null; done
expect "a terminal gets colours" grep -q $'\e' "$SCRATCH/xterm"
expect "a dumb one gets none" not grep -q $'\e' "$SCRATCH/dumb"

echo "== A deploy without a health check stops"
runs 0 d1 service add plain vip=web port=9
runs 0 d1 server add plain/far 10.0.0.77 agentless=true --wait
runs 5 d1 enable far --wait
said 'plain/far gets new connections, but may not work'
runs 0 d1 service remove plain

echo "== Mistakes"
runs 2 d1 drain htp/r1
said 'there is no service htp'
runs 2 d1 disable r1 --wait
expect "the option is not offered as a value" not grep -q -- '-- --wait' "$SCRATCH/last-output"
runs 5 d1 init
said '^lvs-agent: this node is already in cluster [0-9a-f]+$'
runs 3 c status
said '^lvs-agent: the agent is not running'
sed "s/$VIP/10.0.0.101/" "$LVS_LAB_CLUSTER" >"$SCRATCH/moved.toml"
expect "a client is served" wait_until 5 serves_client
runs 0 d1 plan "$SCRATCH/moved.toml"
said "VIP web stops answering at $VIP: "
show_output on d1 setpriv --bounding-set -net_admin lvs-agent doctor
said '^skipped  firewall: not checked: reading it needs CAP_NET_ADMIN$'
on r3 sed -i '1i sokcet = "/run/other.sock"' /etc/lvs-agent/agent.toml
runs 5 r3 restart
expect_eq "mentions of the wrong key" "$(grep -c 'has no key' "$SCRATCH/last-output")" 1
