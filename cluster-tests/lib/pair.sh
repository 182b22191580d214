# Library for a pair of directors that is configured as docs/two-nodes.md says.
# shellcheck shell=bash

PAGE=$(dirname "${BASH_SOURCE[0]}")/../../docs/two-nodes.md
# block FIRST_LINE [HEADING]: prints the page's first code block that starts with this line, after
# the heading if one is given, with the real token.
block() {
  awk -v first="$1" -v heading="${2:-}" '$0 == heading { heading = "" } heading == "" && $0 == first { found = 1 }
    found && /^```/ { exit } found' "$PAGE" | sed "s/lvs1_\.\.\./${TOKEN:-}/"
}
as_lab() { sed 's/lb\([12]\)/d\1/g'; }
ports_file() { block '# cluster.toml' '### Named ports' | as_lab; }
# The floating address: its track, its cluster file, and that file with the page's fast option.
guide_track() { block '# agent.toml (excerpt)' '### Floating address'; }
floating_file() { block '# cluster.toml' '### Floating address' | as_lab; }
guide_file() { floating_file | sed 's/interval = .*/interval = "100ms"/'; }

# form_pair: forms the cluster of d1 and d2 with the file on standard input.
form_pair() {
  cat >"$SCRATCH/cluster.toml"
  form-cluster --hosts d1,d2 "$SCRATCH/cluster.toml" || give_up "the pair does not form"
  pair_is_whole
}
is_ok() { ask "$1" health >/dev/null 2>&1; }
# The warning about repeated moves outlasts the faults that caused them.
has_healed() {
  [ "$(status "$1" 'all(.conditions[]; .severity == "info" or .code == "vip_flapping")')" = true ]
}
can_fail_over() { held && [ "$(status "$1" '.vips[0].could_hold | length')" = 1 ] && has_healed "$1"; }
pair_is_whole() { POLL=0.5 wait_until 60 both can_fail_over || give_up "the pair is not whole: $(problems d1); $(problems d2)"; }
voter() { status "$1" '.cluster.voters | join(" ")'; }
voter_is() { [ "$(voter "$1")" = "$2" ]; }
# own_web HOST: starts a web server on a director, in place of a proxy.
own_web() { (on "$1" web "$1" 80 7 8080 >/dev/null 2>&1 &); }

# form_serving_pair: forms a pair whose nodes are their own real servers, as in docs/common-setups.md.
# use_lease: replaces its VRRP with a lease.
setup_block() { PAGE=${PAGE%/*}/common-setups.md block "$1"; }
serving_file() { guide_file && setup_block '# cluster.toml (excerpt)' | as_lab; }
form_serving_pair() {
  local host
  for host in d1 d2; do
    own_web $host
    on $host rm /etc/lvs-agent/agent.toml
    expect "$host is configured" show_output on $host sh -c "$(setup_block '# on both web servers')"
  done
  form_pair < <(guide_file)
  serving_file | show_output on d1 lvs-agent apply - || give_up "the service is refused"
}
use_lease() { serving_file | sed '/vip.vrrp/,/priorities/d' | show_output on d1 lvs-agent apply - || give_up "no lease"; }

# restart_agent HOST: `restart`, and then what systemd would do. Without it, only the worker restarts.
restart_agent() { show_output on "$1" lvs-agent restart && stop-agent "$1" && start-agent "$1"; }

# watch_pages: notes each time that `health` becomes CRITICAL on a director. pages: stops that, and
# sets $PAGES to their number.
watch_pages() { start pages critical_reports; }
critical_reports() {
  local host report
  local -A last=()
  while sleep 1; do
    for host in d1 d2; do
      report=$(on $host timeout 1 lvs-agent health 2>/dev/null | grep -m 1 '^CRITICAL')
      [ -z "$report" ] || [ -n "${last[$host]:-}" ] || echo "$host: $report"
      last[$host]=$report
    done
  done
}
pages() {
  end pages && wait "${PIDS[pages]}"
  cat "$SCRATCH/pages"
  PAGES=$(wc -l <"$SCRATCH/pages")
}

# lossless NAME CMD…: CMD must succeed, while no request fails and nobody is paged.
lossless() {
  start probe on c probe http "http://$VIP/" --every "${EVERY:-5}" --for 120 --timeout 900 --log "$LVS_LAB_LOG/probe.log"
  watch_pages
  sleep 0.5
  expect "$1 succeeds" "${@:2}"
  sleep 1
  end probe && collect probe
  expect_eq "$1: failed requests" "$(value failed "$LINE")" 0
  grep -v ' ok' "$LVS_LAB_LOG/probe.log" | head -n 5
  pages && expect_eq "$1: pages" "$PAGES" 0
}
