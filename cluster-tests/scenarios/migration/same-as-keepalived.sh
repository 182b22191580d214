#!/bin/bash
# keepalived and the agent run the ten files in keepalived/ through the same failures of servers,
# tracks and directors. After each step both have the same IPVS tables, addresses and routes. The
# short form includes all files in one configuration; the long form runs each alone.
# lab: --cluster none --timeout 1800 -- two programs go through eleven steps
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/keepalived.sh"
. "$(dirname "$0")/../../lib/takeover.sh"

FILES=$(cd "$(dirname "$0")/../../fixtures/keepalived-sites" && pwd)
STEPS=(begin one_server_fails all_servers_fail one_server_returns all_servers_return track_fails track_recovers
  master_loses_power server_fails_meanwhile master_returns master_stops)
# keepalived needs a check interval and a retry, or a preemption delay and three advertisements.
SETTLE_SECONDS=9

launch() { # PROGRAM HOST
  add_v6_address "$2"
  if [ "$1" = keepalived ]; then keepalived_by_hand "$2" both.conf; fi
}
# The agent runs the imported files.
form() {
  local host
  show_output lvs-agent import keepalived "$SCRATCH/both.conf" "$SCRATCH/both.conf" --node d1=10.0.0.11 --node d2=10.0.0.12 --output-dir "$SCRATCH/imported" ||
    give_up "the import is incomplete"
  for host in d1 d2; do
    on $host cp "$SCRATCH/imported/$host/agent.toml" /etc/lvs-agent/
    start-agent $host && wait_until 10 answers $host
  done
  on d1 lvs-agent init >/dev/null && stagger d2 && on d2 lvs-agent join 10.0.0.11 --token "$(token d1 --roles director)" &&
    on d1 lvs-agent apply "$SCRATCH/imported/cluster.toml" >/dev/null
}
step() { # STEP PROGRAM
  case $1.$2 in
  begin.keepalived) launch keepalived d1 && launch keepalived d2 ;;
  begin.agent) launch agent d1 && launch agent d2 && form ;;
  one_server_fails.*) crash-web r1 ;;
  all_servers_fail.*) crash-web r2 && crash-web r3 ;;
  one_server_returns.*) start-web r1 ;;
  all_servers_return.*) start-web r2 && start-web r3 ;;
  track_fails.*) on d1 sh -c 'echo 1 >/etc/lvs-agent/fault' ;;
  track_recovers.*) on d1 rm /etc/lvs-agent/fault ;;
  master_loses_power.*) power-off d1 && LIVE=(d2) ;;
  server_fails_meanwhile.*) crash-web r2 ;;
  master_returns.*) power-on d1 && launch "$2" d1 && start-web r2 && LIVE=(d1 d2) ;;
  # A stopped agent leaves its IPVS table, so only the other director is compared.
  master_stops.keepalived) kill "$(keepalived_pid d1)" && LIVE=(d2) ;;
  master_stops.agent) stop-agent d1 && LIVE=(d2) ;;
  esac
}
state() { local host && for host in "${LIVE[@]}"; do forwarding_state "$host" | sed "s/^/$host /"; done; }
matches() { [ "$(state)" = "$(cat "$1")" ]; }
reboot_directors() {
  local host
  for host in d1 d2; do power-off $host && power-on $host; done
  rm -f "$SCRATCH"/keepalived.*
  LIVE=(d1 d2)
}

for host in r1 r2 r3; do add_v6_address $host; done
CASES=(all)
[ -z "${LVS_LONG:-}" ] || mapfile -t CASES < <(basename -s .conf "$FILES"/*.conf)
configure() { echo "include $FILES/${1/#all/*}.conf" >"$SCRATCH/both.conf" && reboot_directors; }
expect_eq configurations "$(find "$FILES" -name '*.conf' | wc -l)" 10

for name in "${CASES[@]}"; do
  configure "$name"
  for next in "${STEPS[@]}"; do
    step "$next" keepalived || give_up "$name: keepalived: $next"
    sleep $SETTLE_SECONDS
    state >"$LVS_LAB_LOG/$name.$next.expected"
  done
done
if [ "${CASES[0]}" = all ]; then
  # Two steps lead back to the first state, and the last repeats the power loss.
  expect_ge distinct_states "$(md5sum "$LVS_LAB_LOG"/all.*.expected | cut -d ' ' -f 1 | sort -u | wc -l)" 8
fi

for name in "${CASES[@]}"; do
  configure "$name"
  # The agent was enabled by the previous case.
  for host in d1 d2; do ! answers $host || stop-agent $host; done
  for next in "${STEPS[@]}"; do
    expected=$LVS_LAB_LOG/$name.$next.expected
    step "$next" agent || give_up "$name: agent: $next"
    POLL=1 wait_until 20 matches "$expected"
    figure "$name.$next.ms" "$WAITED"
    sleep 2
    # A failed server that keepalived deletes drains here, at weight 0.
    expect "$name: $next: the agent's state equals keepalived's" diff "$expected" <(state | awk 'FILENAME != "-" { has[$0]; next } $0 in has || !/ -a .* -w 0( |$)/' "$expected" -)
  done
  stop-agent d2
  for host in d1 d2; do on $host find /var/lib/lvs-agent -mindepth 1 -delete; done
done
