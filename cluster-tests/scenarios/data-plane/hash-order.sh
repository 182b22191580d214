#!/bin/bash
# With sh, mh and dh, both directors map clients alike after isolations, hand edits, drains and
# reboots, and reordering ends no connection.
# lab: --both-kernels
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/open.sh"

more_clients
order() { on "$1" awk '$1 == "->" && $2 ~ /^0A/ { printf "%s ", substr($2, 7, 2) }' /proc/net/ip_vs; }
ordered() { [ "$(order "$1")" = "17 16 15 " ]; }
schedule() { sed "s/^scheduler = .*/scheduler = \"$1\"\n${2:-}/" "$LVS_LAB_CLUSTER" | show_output on d1 lvs-agent apply -; }
# A failed server would keep its place in the table, at weight 0.
out_and_back() { show_output on d1 lvs-agent disable r1 && wait-pool r1 d1 d2 --out && show_output on d1 lvs-agent enable r1 && wait-pool r1 d1 d2; }

out_and_back
expect "wlc leaves the order alone" not ordered d1
for scheduler in dh mh sh; do
  schedule $scheduler
  expect "$scheduler: both directors have the canonical order" wait_until 3 both ordered
  first=$(mapping "http://$VIP/")
  out_and_back && sleep 1
  expect_eq "$scheduler: clients after r1 was out" "$(mapping "http://$VIP/")" "$first"
done

# r2 and r3 are removed and inserted again when r1 returns.
schedule sh 'scheduler_flags = ["sh-port"]'
show_output on d1 lvs-agent disable r1 && wait-pool r1 d1 d2 --out >/dev/null
opened "$VIP:80"
show_output on d1 lvs-agent enable r1 && wait-pool r1 d1 d2 >/dev/null
expect "r1 is back in its place" wait_until 3 both ordered
survived reordering 250
expect_eq expire_nodest_conn "$(on d1 sysctl -n net.ipv4.vs.expire_nodest_conn)" 1
disorder() { printf -- '-d -t %s:80 -r 10.0.0.21:80\n-a -t %s:80 -r 10.0.0.21:80 -g -w 1\n' "$VIP" "$VIP" | on "$1" ipvsadm -R; }
disorder d1
expect "a hand edit of the order is restored" wait_until 3 ordered d1

# mh remembers the former weight of a drained server, which a rebooted director never saw.
schedule mh
show_output on d1 lvs-agent drain r2 && sleep 1
first=$(mapping "http://$VIP/")
disorder "$(holder)"
expect "the drained server is inserted again" wait_until 3 both ordered
expect_eq "mh with a drained server: clients after that" "$(mapping "http://$VIP/")" "$first"
standby=$(other "$(holder)")
power-off "$standby" && wait_until 5 not could_take "$standby" && power-on "$standby"
wait_until 30 could_take "$standby" && show_output on "$standby" lvs-agent switchover web --wait
expect "the rebooted director holds the VIP" wait_until 2 holds "$standby"
expect_eq "mh with a drained server: clients there" "$(mapping "http://$VIP/")" "$first"
