# Library for all scenarios: figures, checks and polling. Runs inside the lab.
# shellcheck shell=bash
#
# A scenario prints "figure NAME VALUE" for each measurement, and "ok …" or "FAIL …" for each check.
# It exits 0 only if every check passed. Virtual time advances only while all processes sleep, so
# every wait must sleep.
set -u

EXPECTED=0 BROKEN=0
SCRATCH=$(mktemp -d /tmp/scenario.XXXXXX)
# Lists the queries that got no answer since the last check. It is a file, because most queries run
# in subshells.
UNANSWERED=$SCRATCH/unanswered

# at_exit CMD…: runs CMD when the scenario ends, before the commands that were added earlier.
AT_EXIT=''
at_exit() { AT_EXIT="${*@Q}; $AT_EXIT"; }

finish() {
  local status=$? seed=${LVS_LAB_SEED:+ (LVS_LAB_SEED=$LVS_LAB_SEED)}
  # A background job that is killed right after its fork still has the trap.
  [ $BASHPID = $$ ] || return
  trap - EXIT
  [ ! -s "$UNANSWERED" ] || verdict no "the last queries were answered"
  eval "$AT_EXIT"
  no_panic || verdict no "no agent panicked"
  if [ $BROKEN -gt 0 ] || [ $EXPECTED = 0 ]; then
    echo "FAIL $BROKEN of $EXPECTED checks failed$seed" && exit 1
  fi
  [ $status = 0 ] || echo "FAIL the script ended with status $status$seed"
  exit $status
}
# An agent that the lab did not start must log to one of these files.
no_panic() { ! grep -asH -m 1 -A 1 "panicked at" "${LVS_LAB_LOG:-$SCRATCH}"/*.log "$SCRATCH"/*.log | grep -a .; }
trap finish EXIT

figure() { printf 'figure %s %s\n' "$1" "$2"; }

# verdict yes|no TEXT: records a check. It fails after an unanswered `status` or `ask`, whose empty
# output would satisfy any negative check. Test with `answers` first where an agent may be silent.
verdict() {
  if [ -s "$UNANSWERED" ]; then
    set -- no "$2 ($(sort -u "$UNANSWERED" | paste -sd ';'))"
    : >"$UNANSWERED"
  fi
  EXPECTED=$((EXPECTED + 1))
  if [ "$1" = yes ]; then printf 'ok   %s\n' "$2"; else BROKEN=$((BROKEN + 1)) && printf 'FAIL %s\n' "$2"; fi
}

# expect_le NAME VALUE BOUND and expect_ge: compare integers. Anything else fails.
expect_le() { figure "$1" "$2" && if [ "$2" -le "$3" ] 2>/dev/null; then verdict yes "$1 is $2, at most $3"; else verdict no "$1 is '$2', not at most $3"; fi; }
expect_ge() { figure "$1" "$2" && if [ "$2" -ge "$3" ] 2>/dev/null; then verdict yes "$1 is $2, at least $3"; else verdict no "$1 is '$2', not at least $3"; fi; }
# expect_eq NAME VALUE WANTED: compares strings.
expect_eq() { if [ "$2" = "$3" ]; then verdict yes "$1 is '$2'"; else verdict no "$1 is '$2', not '$3'"; fi; }
# expect NAME CMD…: passes if CMD succeeds.
expect() { if "${@:2}"; then verdict yes "$1"; else verdict no "$1"; fi; }
# give_up TEXT: fails and ends the scenario.
give_up() { verdict no "$*" && exit 1; }

not() { ! "$@"; }
twice() { "$@" && "$@"; }

# In virtual time the script uses up no time slice, so other work may wait until it sleeps.
let_others_run() { sleep 0.01; }

# now_ms VAR: stores the lab's time in milliseconds, without forking.
now_ms() { local _micros=${EPOCHREALTIME/./} && printf -v "$1" %s $((_micros / 1000)); }

# wait_until SECONDS CMD…: polls until CMD succeeds, and fails on timeout. Sets $WAITED to the
# elapsed milliseconds. Polls cost real time, so the interval grows from 50 ms to 250 ms (after 3 s)
# and 2 s (after 10 s). $POLL sets a fixed interval in seconds.
#
# A poll with an unanswered query is repeated. Such queries fail the next check only after a
# timeout, so that `not wait_until` needs answers throughout.
wait_until() {
  local start now limit=$(($1 * 1000)) _silence='' _outer=$UNANSWERED
  local UNANSWERED=$_outer.$BASHPID
  now_ms start
  until "${@:2}" && [ ! -s "$UNANSWERED" ]; do
    if [ -s "$UNANSWERED" ]; then read -r _silence <"$UNANSWERED" && : >"$UNANSWERED"; fi
    now_ms now
    if [ $((now - start)) -ge $limit ]; then
      [ -z "$_silence" ] || echo "$_silence" >>"$_outer"
      WAITED=over_$limit && return 1
    fi
    if [ -n "${POLL:-}" ]; then sleep "$POLL"; elif [ $((now - start)) -lt 3000 ]; then sleep 0.05; elif [ $((now - start)) -lt 10000 ]; then sleep 0.25; else sleep 2; fi
  done
  now_ms now
  WAITED=$((now - start))
}

# value KEY LINE: prints the value of KEY= in a probe's output.
value() { sed -n "s/.*\b$1=\([^ ]*\).*/\1/p" <<<"$2"; }
# probe_shares NAME URL OPTION…: starts a probe of at most 500 requests whose shares of the servers
# matter. Its ports are new, since IPVS sends a port that it still knows to the same server again.
probe_shares() {
  SHARES_PORT=$((${SHARES_PORT:-20000} + 500))
  start "$1" on c probe http "${@:2}" --first-port $SHARES_PORT
}
# requests SERVER LINE: prints the number of requests that SERVER answered.
requests() { local count && count=$(value servers "$2" | tr ',' '\n' | sed -n "s/^$1://p") && echo "${count:-0}"; }

# start NAME CMD…: runs CMD in the background. collect NAME waits for it and stores its output in
# $LINE.
declare -A PIDS=()
start() { "${@:2}" >"$SCRATCH/$1" & PIDS[$1]=$!; }
collect() { wait "${PIDS[$1]}" && LINE=$(cat "$SCRATCH/$1") && echo "$1: $LINE"; }

# end NAME…: stops probes and watchers, which then print their results. Fails if one had already
# finished.
end() { local name && for name in "$@"; do kill "${PIDS[$name]}" || return 1; done; }

# holds HOST: only HOST has the VIP. held: exactly one host has it. other DIRECTOR: the other
# director.
holds() { [ "$(holder)" = "$1" ]; }
held() { [ "$(holder | wc -l)" = 1 ]; }
other() { if [ "$1" = d1 ]; then echo d2; else echo d1; fi; }

# pause_machines SECONDS HOST…: meanwhile they neither run nor respond. Ends all network faults.
pause_machines() {
  local host pids=()
  for host in "${@:2}"; do mapfile -t -O ${#pids[@]} pids < <(ip netns pids "$host") && cut "$host"; done
  kill -STOP "${pids[@]}" 2>/dev/null
  sleep "$1"
  heal
  kill -CONT "${pids[@]}" 2>/dev/null || true
}

# vips_alone: the lab's cluster file without its services.
vips_alone() { sed '/^\[\[service\]\]/,$d' "$LVS_LAB_CLUSTER"; }

# address HOST: prints its IPv4 address.
address() {
  local n=10
  case $1 in d*) n=$((10 + ${1#d})) ;; r*) n=$((${1#r} + (${1#r} < 80 ? 20 : 30))) ;; esac
  echo "10.0.$((n / 256)).$((n % 256))"
}
# enable_v6 HOST: enables link-local IPv6. add_v6_address HOST: also adds an address in
# 2001:db8::/64 that ends like its IPv4 address. The lab turns duplicate address detection off on
# eth0, so both are usable at once.
enable_v6() { on "$1" sysctl -qw net.ipv6.conf.eth0.disable_ipv6=0; }
add_v6_address() { enable_v6 "$1" && claim_v6 "$1" "2001:db8::$(address "$1" | sed 's/.*[.]//')/64"; }
# claim_v6 HOST ADDRESS/LENGTH: returns when the host answers for the address on eth0. A kernel thread
# joins its multicast group.
claim_v6() { on "$1" ip addr add "$2" dev eth0 nodad && let_others_run; }
# sends_to DIRECTOR SERVER: true if the director's kernel has the server (r1…) with a weight above
# 0.
sends_to() { on "$1" ipvsadm -Ln | awk -v server="$(address "$2"):80" '$1 == "->" && $2 == server && $4 > 0 { found = 1 } END { exit !found }'; }
# without_fallback: filters the output of `ipvsadm -Sn`. The agent adds that flag to `sh` and `mh`.
without_fallback() { sed -E 's/ -b [sm]h-fallback$//; s/ -b [sm]h-fallback,/ -b /'; }
sends_to_all() { sends_to "$1" r1 && sends_to "$1" r2 && sends_to "$1" r3; }
both() { "$1" d1 "${@:2}" && "$1" d2 "${@:2}"; }

# status HOST JQ: queries the host's `status --json`.
status() {
  on "$1" lvs-agent status --json 2>/dev/null | jq -r "$2"
  case ${PIPESTATUS[*]} in
  *' '[35]) unanswered "jq cannot evaluate the query to $1" ;;
  [!0]*) unanswered "no answer from $1" ;;
  esac
}
# ask HOST ARG…: runs lvs-agent for a check that silence would satisfy. A failure counts as an answer
# if it prints a result, unless the agent was unreachable (status 3).
ask() {
  local output status=0
  output=$(on "$1" lvs-agent "${@:2}") || status=$?
  if [[ $status = 3 || ($status != 0 && -z $output) ]]; then unanswered "no answer from $1 to $2"; fi
  [ -z "$output" ] || printf '%s\n' "$output"
  return $status
}
unanswered() { echo "$1" >>"$UNANSWERED" && return 1; }
# problems HOST: prints the problems in its status. problem HOST WORDS: true if one matches WORDS
# (an extended regular expression).
problems() { status "$1" '.problems | join("; ")'; }
problem() { status "$1" '.problems[]' | grep -qE -- "$2"; }
# have_revision N HOST…: true if each host's copy of the state is at revision N. A change returns
# before all nodes have it.
have_revision() { local host && for host in "${@:2}"; do [ "$(status "$host" .cluster.revision)" = "$1" ] || return 1; done; }
vip_on_lo() { on "$1" ip -o addr show dev lo | grep -q " $VIP/32 "; }
# direct_routing ADDRESS [HOSTS]: prepares the real servers by hand, as for keepalived.
direct_routing() {
  local host
  for host in ${2:-r1 r2 r3}; do
    on $host sysctl -qw net.ipv4.conf.{all,lo}.arp_ignore=1 net.ipv4.conf.{all,lo}.arp_announce=2
    on $host ip addr add "$1/32" dev lo
  done
}
# True if there is one holder and every server is in both kernels.
serves() { held && both sends_to_all; }
serves_client() { on c curl -sf -m 1 -o /dev/null "http://$VIP/"; }

# blind HOST SERVER…: drops HOST's packets to port 80 of these servers, both forwarded traffic and
# checks. Traffic between agents is unaffected.
blind() {
  local host=$1 server && shift
  on "$host" tc qdisc replace dev eth0 clsact
  for server in "$@"; do
    on "$host" tc filter add dev eth0 egress protocol ip pref "${server#r}" flower dst_mac "$(on "$server" cat /sys/class/net/eth0/address)" ip_proto tcp dst_port 80 action drop
  done
}
restore_path() { on "$1" tc qdisc del dev eth0 clsact; }
# less_fit HOST: prints the degraded directors of the first VIP group, with fitness and reason.
# fitness_is HOST TEXT compares that with TEXT.
less_fit() { status "$1" '[.vips[0].less_fit[] | "\(.node) \(.fitness) \(.why)"] | join("; ")'; }
fitness_is() { [ "$(less_fit "$1")" = "$2" ]; }
# sees_all_fit HOST: true if HOST answers, and knows of no degraded director in any VIP group.
sees_all_fit() { [ "$(status "$1" '[.vips[].less_fit[]] | length')" = 0 ]; }

# show_output CMD…: runs CMD, shows its output and saves it in $SCRATCH/last-output. Returns its
# exit status.
show_output() {
  local status=0
  "$@" >"$SCRATCH/last-output" 2>&1 || status=$?
  sed 's/^/    | /' "$SCRATCH/last-output"
  return $status
}
# refused NAME WORDS CMD…: expects CMD to fail with output that matches WORDS (an extended regular
# expression).
refused() {
  if show_output "${@:3}"; then verdict no "$1 is refused"; elif grep -qiE -- "$2" "$SCRATCH/last-output"; then verdict yes "$1 is refused with the expected message"; else verdict no "$1 is refused saying '$2'"; fi
}

# token HOST [OPTION…]: creates a join token on HOST.
token() { on "$1" lvs-agent token create --json "${@:2}" | jq -r .token; }
# printed_takeover FILE: the command that `takeover` has printed, with the token as its last word.
printed_takeover() { sed -nE 's/^ *echo (\S+) \| (.*) --token-file -(.*)/\2\3 --token \1/p' "$1"; }
# setting HOST LINE…: appends to agent.toml. renamed HOST NAME and set_roles HOST ROLE edit it, and
# are for hosts whose agent has not run yet.
setting() { local host=$1 && shift && printf '%s\n' "$@" | on "$host" sh -c 'cat >>/etc/lvs-agent/agent.toml'; }
renamed() { on "$1" sed -i "s/^node = .*/node = \"$2\"/" /etc/lvs-agent/agent.toml; }
set_roles() { on "$1" sed -i "s/^roles = .*/roles = [\"$2\"]/" /etc/lvs-agent/agent.toml; }
# forget_all: stops all agents and deletes their cluster state.
forget_all() {
  local host
  for host in d1 d2 r1 r2 r3; do
    if agent-pids $host >/dev/null 2>&1; then
      on $host lvs-agent leave --force --yes >"$SCRATCH/left" 2>&1 || { cat "$SCRATCH/left" && give_up "$host does not leave"; }
      stop-agent $host
    fi
    on $host sh -c 'rm -rf /var/lib/lvs-agent/*'
  done
}
# True once the host's agent responds.
answers() { on "$1" lvs-agent status >/dev/null 2>&1; }

# mark: records the current end of each agent log. logged WORDS HOST…: true if one of the hosts has
# since logged a line that matches WORDS (an extended regular expression).
declare -A MARK=()
mark() { local log && for log in "$LVS_LAB_LOG"/*.agent.log; do MARK[$log]=$(wc -l <"$log"); done; }
logged() {
  local host log line
  for host in "${@:2}"; do
    log=$LVS_LAB_LOG/$host.agent.log
    line=$(tail -n +$((${MARK[$log]:-0} + 1)) "$log" | grep -E -m 1 -- "$1") && echo "${line:0:300}" && return
  done
  return 1
}
# clear_log HOST: empties its agent's log, and keeps the lines for `no_panic`.
clear_log() { cat "$LVS_LAB_LOG/$1.agent.log" >>"$LVS_LAB_LOG/$1.earlier.log" && : >"$LVS_LAB_LOG/$1.agent.log"; }
# last_us HOST TEXT: the time of the host's last log line with TEXT, in microseconds.
last_us() { date -d "$(grep -F "$2" "$LVS_LAB_LOG/$1.agent.log" | tail -n 1 | cut -d ' ' -f 1)" +%s%6N; }

# Membership as HOST sees it: knows HOST NAME (is a member), sees_reachable HOST NAME (is
# reachable), members HOST, unreachable_nodes HOST.
knows() { [ "$(status "$1" "any(.nodes[]; .name == \"$2\")")" = true ]; }
sees_reachable() { [ "$(status "$1" "any(.nodes[]; .name == \"$2\" and .reachable)")" = true ]; }
members() { status "$1" '[.nodes[].name] | join(" ")'; }
unreachable_nodes() { status "$1" '[.nodes[] | select(.reachable | not) | .name] | join(" ")'; }
# pids HOST…: prints the PIDs of guards and workers.
pids() { local host && for host in "$@"; do agent-pids "$host" | sed "s/^/$host /"; done; }
# Prints the state that must stay the same in an idle cluster: holder, revision, members, voters,
# term, IPVS tables and PIDs.
snapshot() {
  holder
  status d1 '(.cluster | [.revision, .term, (.voters | join(" "))] | @tsv), (.nodes[] | [.name, .voter, .reachable, (.roles | join(" "))] | @tsv)'
  on d1 ipvsadm -Sn && on d2 ipvsadm -Sn
  pids d1 d2 r1 r2 r3
}
# short_or_long SHORT LONG: prints LONG if scripts/lab was run with --long, otherwise SHORT.
short_or_long() { if [ -n "${LVS_LONG:-}" ]; then echo "$2"; else echo "$1"; fi; }
# traffic SECONDS: sends a request every 20 ms and watches the holder, for at most SECONDS.
# undisturbed: stops both. Expects that they were still running, that no request failed and that the
# VIP did not move.
traffic() {
  start probe on c probe http "http://$VIP/" --every 20 --for "$1" --log "$LVS_LAB_LOG/probe.log"
  start watch watch-holders --every 20 --arp-every 500 --for "$1"
}
undisturbed() {
  expect "the probe and the watcher were still running" end probe watch
  collect probe
  expect_eq failed "$(value failed "$LINE")" 0
  grep -v " ok" "$LVS_LAB_LOG/probe.log" | head -n 5
  collect watch
  expect_eq "changes of holder" "$(value changes "$LINE")" 0
  expect_eq "most holders at a time" "$(value holders_max "$LINE")" 1
}
# five_voters: a cluster with two directors has three voters. Making r1 a witness too raises that to
# five: d1, d2 and r1 to r3.
VOTER_COUNT=3
five_voters() {
  VOTER_COUNT=5
  on r1 sed -i 's/^roles = .*/roles = ["real-server", "witness"]/' /etc/lvs-agent/agent.toml
  on d1 lvs-agent node rename-roles r1 --roles real-server,witness >/dev/null && on r1 lvs-agent restart --force >/dev/null 2>&1
  wait_until 60 eval '[ "$(status d1 "[(.cluster.voters | length), (.nodes[] | select(.name == \"r1\") | .reachable)] | @csv")" = 5,true ]' ||
    give_up "five nodes do not vote"
  sleep 1
}
