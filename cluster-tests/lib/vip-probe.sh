# Sourced after lib.sh by the scenarios of VIP probes.
# shellcheck shell=bash

# group ADDRESSES [LINE…]: the VIP group web.
group() { printf '[[vip]]\nname = "web"\ninterface = "eth0"\naddresses = [%s]\n' "$1" && printf '%s\n' "${@:2}"; }
# service NAME LINE…: a service of that group on r1 to r3, whose addresses begin with $PREFIX.
service() {
  local n
  printf '[[service]]\nname = "%s"\nvip = "web"\n' "$1" && printf '%s\n' "${@:2}"
  for n in 1 2 3; do printf '[[service.server]]\nname = "r%d"\nnode = "r%d"\naddress = "%s%d"\n' $n $n "${PREFIX:-10.0.0.2}" $n; done
}
# shellcheck disable=SC2034
HTTP='check = { type = "http", path = "/" }'
# apply: the cluster file on standard input. It must not run in a subshell.
apply() { cat >"$SCRATCH/cluster.toml" && { show_output on "$(holder)" lvs-agent apply --prune "$SCRATCH/cluster.toml" || give_up "the configuration is refused"; }; }

# probes_are STATES: the probe states of all services, in the order of their names.
probes_are() { [ "$(status r1 '[.services[].vip_probe.state] | join(" ")')" = "$1" ]; }
# has HOST "SEVERITY CODE NODE": a condition.
has() { status "$1" '.conditions[] | "\(.severity) \(.code) \(.node)"' | grep -qx -- "$2"; }
# firewall HOST HOOK RULE, and no_firewall HOST…
firewall() { on "$1" nft "add table inet fw; add chain inet fw $2 { type filter hook $2 priority 0; }; add rule inet fw $2 $3"; }
no_firewall() { local host && for host in "$@"; do on "$host" nft 'add table inet fw; delete table inet fw'; done; }
