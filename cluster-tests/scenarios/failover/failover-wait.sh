#!/bin/bash
# Floating addresses and source NAT keep their connections through gaps and pauses of 2 s, and no hook
# runs, although tracks that ping fail meanwhile. After a power loss they move within 3 s, and a
# group with forwarded connections at once. A crashed program moves them without the wait.
# lab: --cluster none --real-servers 1 -- it plays seven faults, each with TCP's retransmissions
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/absence.sh"

chmod 755 "$SCRATCH" && install -m 666 /dev/null "$SCRATCH/hooks"
for host in c d1 d2 r1; do add_v6_address $host; done
for host in d1 d2; do
  start web-$host on $host web $host 80
  setting $host '[[hook]]' 'vip = "floating"' 'user = "root"' "on_change = 'echo $host:\$3 >>$SCRATCH/hooks'" \
    '[[track]]' 'name = "gateway"' 'type = "ping"' "addresses = [\"$(address c)\"]" 'vips = ["floating"]' 'fall = 1' \
    '[[track]]' 'name = "program"' 'type = "command"' 'user = "root"' 'vips = ["floating"]' 'interval = "500ms"' 'fall = 1' \
    "command = 'test ! -e $SCRATCH/crashed.$host && ping -q -c 1 -W 0.3 $(address c)'"
done
service() { # GROUP N LINE…
  printf '[[service]]\nname = "%s"\nvip = "%s"\naddresses = ["10.0.0.%s"]\nport = 80\n' "$1" "$1" "$2"
  printf '%s\n' "${@:3}" 'check = { type = "tcp" }' "server = [{ name = \"r1\", address = \"$(address r1)\" }]"
}
{ dual_group web 100 && dual_group floating 101 && dual_group masqueraded 102; } >"$SCRATCH/groups.toml"
form-cluster --hosts d1,d2,r1 "$SCRATCH/groups.toml" || give_up "no cluster"
{ cat "$SCRATCH/groups.toml" && service web 100 && service masqueraded 102 'forward = "nat"' 'source_nat = true'; } |
  show_output on d1 lvs-agent apply --wait - || give_up "the services are refused"

TARGETS=(10.0.0.101:80 "[2001:db8::101]:80" 10.0.0.102:80)
gather() {
  POLL=1 wait_until 40 sees_all_fit "$1" || give_up "a director is degraded: $(problems "$1")"
  bring "$1" web 100 && bring "$1" floating 101 && bring "$1" masqueraded 102 && sleep 2
}
switch_pauses() { cut d1 && cut d2 && cut r1 && sleep "$1" && heal; }

gather d2
: >"$SCRATCH/hooks" && mark
for at in "${TARGETS[@]}"; do start "$at" on c probe tcp "$at" --connections 3 --every 200 --timeout 15000 --for 600; done
for fault in 'absent d2 cut 2' 'absent d2 pause 2' 'switch_pauses 2' 'absent d2 cut 0.5' 'absent d2 pause 0.5'; do
  sleep 1 && $fault && sleep 4
  expect "$fault: the groups that wait stay" not logged 'VIP acquired.*(floating|masqueraded)' d1
done
for at in "${TARGETS[@]}"; do
  end "$at" && collect "$at"
  expect_eq "connections to $at that survive" "$(value alive "$LINE")" 3
done
expect_eq "calls of the hooks" "$(xargs <"$SCRATCH/hooks")" ''

gather d2
touch "$SCRATCH/crashed.d2"
expect "a crashed program moves its group" wait_until 5 has_group d1 101
expect_le crashed_program_ms "$WAITED" 1500
rm "$SCRATCH/crashed.d2"

gather d2
: >"$SCRATCH/hooks"
for n in 100 101 102; do start $n on c probe http "http://10.0.0.$n/" --every 20 --for 4.5; done
sleep 0.5 && power-off d2
collect 100 && expect_le forwarded_outage_ms "$(value outage_ms "$LINE")" 350
collect 101 && expect_le floating_outage_ms "$(value outage_ms "$LINE")" 3000
collect 102 && expect_le source_nat_outage_ms "$(value outage_ms "$LINE")" 3000
expect_eq "calls of the successor's hook" "$(grep ^d1 "$SCRATCH/hooks" | xargs)" d1:MASTER
