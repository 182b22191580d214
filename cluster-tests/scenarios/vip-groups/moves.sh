#!/bin/bash
# A director reports its state for a VIP group to a FIFO and a script in keepalived's format, and
# blocks on neither. Routes and policy rules exist only on the holder, and go with the VIP even if
# the agent is killed.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"

BOARD=/run/moves V6=2001:db8::100
mkdir -p $BOARD && chmod 1777 $BOARD
echo 'lvs-notify:x:963:964::/nonexistent:/usr/sbin/nologin' >>/etc/passwd
for host in d1 d2; do
  setting $host '[scripts]' 'user = "lvs-notify"' '[[notify]]' 'fifo = "/run/lvs-agent/moves"' 'vips = ["web"]' \
    '[[notify]]' 'move_script = "moved"' 'vips = ["web"]' 'timeout = "5s"'
  on $host sh -c 'chmod 755 /etc/lvs-agent && mkdir -p /etc/lvs-agent/checks && cat >/etc/lvs-agent/checks/moved && chmod 755 /etc/lvs-agent/checks/moved' <<SCRIPT
#!/bin/sh
echo "\$* \$LVS_VIP \$LVS_VIP_EPOCH" >>$BOARD/$host
[ ! -e $BOARD/hang.$host ] || sleep 1000
SCRIPT
done
both enable_v6
printf '%s\n' '[[vip.route]]' 'to = "10.2.0.0/16"' 'via = "10.0.0.23"' '[[vip.rule]]' 'table = 100' >"$SCRATCH/routing"
{
  sed "/^interface = /r $SCRATCH/routing" "$(dirname "$0")/../../cluster.toml"
  printf '%s\n' '' '[[vip]]' 'name = "six"' "addresses = [\"$V6\"]" 'interface = "eth0"' '[[vip.route]]' 'to = "2001:db8:2::/48"' 'via = "2001:db8::23"'
} >"$SCRATCH/cluster.toml"
form-cluster "$SCRATCH/cluster.toml" || give_up "no cluster"
wait_until 20 serves || give_up "the cluster does not serve"
first=$(holder)
second=$(other "$first")

# reads HOST: starts a reader on the FIFO. lines_are HOST LINES: true if it has read LINES.
declare -A READERS=()
reads() { : >"$SCRATCH/$1"; on "$1" cat /run/lvs-agent/moves >>"$SCRATCH/$1" & READERS[$1]=$!; }
lines_are() { [ "$(tr '\n' ',' <"$SCRATCH/$1")" = "$2" ]; }
ran() { tr '\n' ',' <"$BOARD/$1"; }
ran_as() { [ "$(ran "$1")" = "$2" ]; }
ran_last() { [ "$(tail -n 1 "$BOARD/$1")" = "$2" ]; }
epoch() { status "$1" '.vips[] | select(.name == "web") | .epoch'; }
# Prints HOST's route and policy rule for the VIP.
routing() { { on "$1" ip route show 10.2.0.0/16 && on "$1" ip rule | sed -n 's/^7401:\t//p'; } | tr -s ' ' | sed 's/ $//'; }
ALL='10.2.0.0/16 via 10.0.0.23 dev eth0 proto 76 src 10.0.0.100 onlink
from 10.0.0.100 lookup 100 proto 76'
is_led() { [ "$(routing "$1")" = "$ALL" ]; }
has_six() { on "$1" ip -6 -o addr show dev eth0 | grep -q " $V6/128 "; }
# The kernel lists an expired route for up to 30 s without using it, so use `route get`.
leads_six() { on "$1" ip -6 route get 2001:db8:2::1 2>/dev/null | grep -q "via 2001:db8::23 "; }
six_is_led() { if has_six "$1"; then leads_six "$1" && ! leads_six "$2"; else has_six "$2" && leads_six "$2" && ! leads_six "$1"; fi; }

expect "$first has the route and the rule" wait_until 5 is_led "$first"
routing "$first"
expect_eq "route and rule on $second" "$(routing "$second")" ''
expect "the route over IPv6 is where that VIP is" wait_until 5 six_is_led d1 d2
expect_eq "problems" "$(problems "$first")" ''
reads "$second"
expect "a new reader gets the current state" wait_until 5 lines_are "$second" 'INSTANCE "web" BACKUP 100,'
expect "the script of $first has run" wait_until 5 ran_last "$first" "INSTANCE web MASTER 100 web $(epoch "$first")"
power-off "$first"
expect "$second takes the VIP" wait_until 5 holds "$second"
expect "the pipe has the move" wait_until 5 lines_are "$second" 'INSTANCE "web" BACKUP 100,INSTANCE "web" MASTER 100,'
taken="INSTANCE web BACKUP 100 web ,INSTANCE web MASTER 100 web $(epoch "$second"),"
expect "the script has run once for each state" wait_until 5 ran_as "$second" "$taken"
ran "$second"
event_epoch() { on "$1" lvs-agent events --json --kind vip-taken 2>/dev/null | jq -r 'select(.subject == "web") | .epoch' | tail -n 1; }
has_event_epoch() { [ "$(event_epoch "$1")" = "$(epoch "$1")" ]; }
expect "the event has the epoch" wait_until 6 has_event_epoch "$second"
expect "$second has the route and the rule" wait_until 2 is_led "$second"
expect "$second has the IPv6 route" wait_until 5 leads_six "$second"

# A restarted worker does not run the script again.
worker() { agent-pids "$1" | awk '$1 == "worker" { print $2 }'; }
before=$(worker "$second")
kill -9 "$before"
is_new() { local now && now=$(worker "$second") && [ -n "$now" ] && [ "$now" != "$before" ]; }
wait_until 10 is_new || give_up "no other worker"
wait "${READERS[$second]}"
reads "$second"
expect "a reconnecting reader gets the current state" wait_until 10 lines_are "$second" 'INSTANCE "web" MASTER 100,'
expect_eq "the script's calls so far" "$(ran "$second")" "$taken"

# A hung script, and a FIFO without a reader.
power-on "$first"
enable_v6 "$first"
expect "$first comes back without them" wait_until 20 sends_to_all "$first"
expect_eq "route and rule on $first" "$(routing "$first")" ''
expect "its script gets BACKUP" wait_until 10 ran_last "$first" "INSTANCE web BACKUP 100 web "
touch "$BOARD/hang.$first"
start probe on c probe http "http://$VIP/" --every 5 --for 20
sleep 0.5
stop-agent "$second"
expect "$first holds the VIP" wait_until 2 holds "$first"
expect_eq "route and rule on $second" "$(routing "$second")" ''
expect "$first has the route and the rule" wait_until 2 is_led "$first"
expect "the script of $first gets MASTER" wait_until 5 ran_last "$first" "INSTANCE web MASTER 100 web $(epoch "$first")"
expect "the requests ran to the end" end probe
collect probe
expect_le outage_ms "$(value outage_ms "$LINE")" 20
expect_eq "the last line in the FIFO of $second" "$(tail -n 1 "$SCRATCH/$second")" 'INSTANCE "web" STOP 100'
expect "the script of $second gets STOP" grep -q '^INSTANCE web STOP 100 web' "$BOARD/$second"
troubled() { problem "$first" 'script moved failed for'; }
expect "status reports the hung script" wait_until 10 troubled
rm "$BOARD/hang.$first"
expect "the script is retried, and the problem ends" wait_until 20 not troubled
reads "$first"
expect "a late reader gets the current state" wait_until 5 lines_are "$first" 'INSTANCE "web" MASTER 100,'

# Kill the agent, so that only the kernel can remove the VIP and routes.
expect "the route over IPv6 is here, too" wait_until 5 leads_six "$first"
mapfile -t agents < <(agent-pids "$first" | awk '{ print $2 }')
kill -9 "${agents[@]}"
expect "the kernel removes the VIP" wait_until 10 not holds "$first"
expect_eq "the route that is left" "$(on "$first" ip route show 10.2.0.0/16)" ''
expect "the IPv6 VIP ends" wait_until 10 not has_six "$first"
expect "its route ends" wait_until 2 not leads_six "$first"
start-agent "$first"
expect "the next agent takes the rule away, or has the VIP" wait_until 10 answers "$first"
expect_eq "rules that are there twice" "$(on "$first" ip rule | sort | uniq -d)" ''

# VRRP sync groups are also reported as a GROUP.
together() { printf '%s\n' '[vip.vrrp]' "vrid = $1" 'sync = "gateway"' 'priorities = { d1 = 200 }'; }
together 51 >"$SCRATCH/vrrp"
{
  sed "/^interface = /r $SCRATCH/vrrp" "$(dirname "$0")/../../cluster.toml"
  printf '%s\n' '' '[[vip]]' 'name = "inner"' 'addresses = ["10.0.0.101"]' 'interface = "eth0"'
  together 52
} >"$SCRATCH/together.toml"
reads "$first"
expect "groups that move together are applied" show_output on "$first" lvs-agent apply --yes "$SCRATCH/together.toml"
expect "the pipe has both as one" wait_until 15 grep -qx 'GROUP "gateway" MASTER 0' "$SCRATCH/$first"
