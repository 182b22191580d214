#!/bin/bash
# A saved `nft list ruleset` loads again with every table of the agent: at boot, after a flush and
# on top of the running rules. What a stale copy brings back does not last.
# lab: --both-kernels --packages nft:nftables
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/nat.sh"

NODES="d1 d2 r1 r2"
for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
on d2 sed -i 's/^roles = .*/roles = ["director", "real-server"]/' /etc/lvs-agent/agent.toml
on d1 lvs-agent node rename-roles d2 --roles director,real-server >/dev/null && on d2 lvs-agent restart --force >/dev/null 2>&1
start web on d2 web d2 80
# service NAME GROUP HOST LINE…: with one server in each family.
service() {
  local family number
  number=$(address "$3" | sed 's/.*[.]//')
  printf '[[service]]\nname = "%s"\nvip = "%s"\ncheck = { type = "http", port = 80 }\n' "$1" "$2" && printf '%s\n' "${@:4}"
  for family in 4 6; do
    printf '[[service.server]]\nname = "v%s"\naddress = "%s"\nnode = "%s"\n' $family "$(address_in $family "$number")" "$3"
  done
}
{
  nat_group web 100 && nat_group own 101 && nat_group tun 103
  nat_group closed 102 '[vip.vrrp]' 'vrid = 5' 'accept = false' 'excluded = ["2001:db8::102"]'
  service nat web r1 'port = 80' 'forward = "nat"'
  service dns web r1 'port = 53' 'protocol = "udp"' 'forward = "nat"'
  service masqueraded closed r1 'port = 80' 'forward = "nat"' 'source_nat = true'
  service tunnel tun r2 'port = 80' 'forward = "tun"'
  service local own d2 'port = 80'
} >"$SCRATCH/all.toml"
nat_applied "$SCRATCH/all.toml" || give_up "the servers are not in"
place() { [ "$(holder "10.0.0.$2")" = "$3" ] || on "$3" lvs-agent switchover "$1" --to "$3" --wait >/dev/null 2>&1; }
wait_until 20 place own 101 d1 && wait_until 20 place web 100 d1 || give_up "d1 does not hold the groups"
# Each director must probe a group of the other. An unused table for probes only waits for its removal.
wait_until 20 place tun 103 d2 || give_up "d2 holds no group"
# An open direct connection outlasts the timeout with which it was first remembered.
start direct on c probe tcp 10.0.0.21:80 --connections 1 --every 500 --for 60

# shape HOST: the tables with their numbers of rules. Those of the fence vary with the lease.
shape() {
  on "$1" nft -t list ruleset | awk '/^table/ { table = $2 " " $3 } /^\t[a-z]/ { counts = $1 == "chain" && $2 != "renew" }
    /^\t\t/ && counts { rules[table]++ } END { for (table in rules) print table, rules[table] }' | sort | xargs
}
has_shape() { [ "$(shape "$1")" = "$2" ]; }
reload() { { echo "$2" && cat "$3"; } | on "$1" nft -f -; }
all_serve() {
  local family vip
  for family in 4 6; do for vip in 100 101 102 103; do on c curl -sf -m 1 -o /dev/null "http://$(at $family $vip)/" || return 1; done; done
}
expect "all groups serve" wait_until 10 all_serve
sleep 1
for host in $NODES; do on "$host" nft list ruleset >"$SCRATCH/$host.nft"; done
expect_eq "kinds of tables" "$(sed -n 's/^table ip lvs-agent-\([a-z]*\).*/\1/p' "$SCRATCH"/*.nft | sort -u | xargs)" "accept handover local mss nat probe refusals reply"
for host in $NODES; do
  before=$(shape "$host")
  expect "$host: loads at boot" unshare -n nft -f "$SCRATCH/$host.nft"
  for first in 'flush ruleset' 'flush ruleset' '# no flush'; do
    on "$host" nft list ruleset >"$SCRATCH/now"
    expect "$host: loads after '$first'" reload "$host" "$first" "$SCRATCH/now"
    expect "$host: has the same rules as before" wait_until 5 has_shape "$host" "$before"
    [ "$WAITED" != over_5000 ] || printf 'before: %s\nnow: %s\n' "$before" "$(shape "$host")"
  done
done
expect "all groups still serve" all_serve

# A listing from the middle of a move has the VIP in `closed`.
{ on d1 nft list ruleset && echo "add element ip lvs-agent closed { $VIP }"; } >"$SCRATCH/moving"
expect "a fence that closes the VIP loads" reload d1 '' "$SCRATCH/moving"
sleep 0.5
expect "the VIP serves again" serves_client

# As a standby, d2 hid the VIP of which it is a server from IPVS.
expect "d2 takes that group" wait_until 10 place own 101 d2
sleep 2
expect "d2 loads its rules as a standby" reload d2 'flush ruleset' "$SCRATCH/d2.nft"
expect "the VIP is not hidden" wait_until 1 eval '! on d2 nft list ruleset | grep -q "chain hide-in"'
expect "all groups serve after that" wait_until 3 all_serve

end direct
nat_group web 100 >"$SCRATCH/none.toml"
on d1 lvs-agent apply --yes --prune "$SCRATCH/none.toml" >/dev/null 2>&1 || give_up "the services are not removed"
is_clean() { ! on "$1" nft list tables | grep -qE 'lvs-agent-(accept|handover|local|mss|nat|reply)'; }
for host in $NODES; do
  wait_until 10 is_clean "$host" || give_up "$host keeps its tables"
  [ "$host" != r1 ] || stop-agent r1
  expect "$host: loads tables that are no longer needed" reload "$host" 'flush ruleset' "$SCRATCH/$host.nft"
  [ "$host" != r1 ] || start-agent r1
  expect "$host: removes them" wait_until 5 is_clean "$host"
done
