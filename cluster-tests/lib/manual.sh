# Library for scenarios that run the examples of the manual's recipes.
# shellcheck shell=bash

MANUAL=$(dirname "${BASH_SOURCE[0]}")/../../docs
# example PAGE HEADING LANGUAGE [N]: prints the Nth code block in that language below the heading
# that starts with these words, with the lab's names for the directors.
example() {
  awk -v heading="^#+ $2" -v fence="\`\`\`$3" -v n="${4:-1}" '!fenced && /^#/ { here = $0 ~ heading }
    /^```/ { fenced = !fenced; inside = here && $0 == fence && ++count == n; next } inside' "$MANUAL/$1.md" |
    sed 's/lb\([12]\)/d\1/g'
}
# apply_services: applies the lab's VIP group with the services on standard input.
apply_services() { { vips_alone && cat; } | show_output on d1 lvs-agent apply --prune --wait - || give_up "the example is not applied"; }
# gives TEXT CMD…: true if these are the distinct lines of CMD's output.
gives() { [ "$("${@:2}" 2>/dev/null | sort -u | xargs)" = "$1" ]; }
# fetch [ADDRESS [OPTION…]]: prints the responses to eight requests of the client. Their ports are
# new, as for probe_shares. A file counts them, because callers run in subshells.
fetch() {
  local first port requests=()
  first=$(cat "$SCRATCH/fetch-port" 2>/dev/null || echo 10000)
  echo $((first + 8)) >"$SCRATCH/fetch-port"
  for ((port = first; port < first + 8; port++)); do
    requests+=(--next -s -m 1 --local-port "$port" "${@:2}" "http://${1:-$VIP}/")
  done
  on c curl "${requests[@]:1}"
}
