#!/bin/bash
# VIP groups are renamed, split and merged under traffic. No VIP moves unnecessarily, no request
# fails, and two MACs never answer.
# lab:
. "$(dirname "$0")/../../lib.sh"

OTHER=10.0.0.101
# rules FILE GROUP=ADDRESS[,ADDRESS]…: a cluster file with these groups, each with the lab's
# service.
rules() {
  local group addresses
  for group in "${@:2}"; do
    addresses=${group#*=} group=${group%%=*}
    sed -e "s/\"10.0.0.100\"/\"${addresses//,/\", \"}\"/; s/\"web\"/\"$group\"/; s/^name = \"http\"/name = \"http-$group\"/" "$LVS_LAB_CLUSTER"
  done >"$1"
}
# applied GROUP=ADDRESS…: applies these groups.
applied() {
  rules "$SCRATCH/rules.toml" "$@"
  on d1 lvs-agent apply --prune "$SCRATCH/rules.toml" >"$SCRATCH/applied" 2>&1 || { cat "$SCRATCH/applied" && give_up "the configuration is not applied: $*"; }
}
# on_host ADDRESS: prints the director that has it.
on_host() { local host && for host in d1 d2; do ! ip -n $host -o addr show dev eth0 | grep -q " $1/32 " || echo $host; done; }
has_host() { [ "$(on_host "$1" | wc -l)" = 1 ]; }
serves_at() { on c probe http "http://$1/" --every 20 --for 0.2 | grep -q ' failed=0 '; }
# undisturbed_by WHAT OUTAGE_MS MOVES GROUP=ADDRESS…: applies these groups under traffic to both
# VIPs, and expects MOVES of them to move.
undisturbed_by() {
  local what=$1 address before after moved=0
  for address in $VIP $OTHER; do
    before+=" $(on_host $address)"
    start "probe_$address" on c probe http "http://$address/" --every 5 --for 4
    start "watch_$address" watch-holders "$address" --every 2 --arp-every 2 --for 4
  done
  sleep 1
  applied "${@:4}"
  for address in $VIP $OTHER; do
    collect "probe_$address"
    expect_eq "requests to $address that failed by $what" "$(value failed "$LINE")" 0
    expect_le "outage_ms_${what}_${address##*.}" "$(value outage_ms "$LINE")" "$2"
    collect "watch_$address"
    expect_eq "most directors that had $address at a time, by $what" "$(value holders_max "$LINE")" 1
    # If a VIP moves within one 2 ms sample, the old holder's reply and the new holder's
    # announcement may both be seen.
    [ "$3" != 0 ] || expect_eq "most MACs for $address at a time, by $what" "$(value arp_macs_max "$LINE")" 1
    after+=" $(on_host $address)"
  done
  read -ra before <<<"$before"
  read -ra after <<<"$after"
  for ((n = 0; n < 2; n++)); do [ "${before[n]:-}" = "${after[n]:-}" ] || moved=$((moved + 1)); done
  expect_eq "VIPs moved by $what (${before[*]} to ${after[*]})" $moved "$3"
}

applied web=$VIP,$OTHER
wait_until 10 has_host $OTHER || give_up "no director has $OTHER"
wait_until 20 serves_at $OTHER || give_up "$OTHER is not served"

undisturbed_by rename 10 0 www=$VIP,$OTHER
undisturbed_by split 10 0 www=$VIP shop=$OTHER
undisturbed_by merge 10 0 shop=$VIP,$OTHER
undisturbed_by move_to_another_group 10 0 shop=$VIP www=$OTHER

# A new group starts on its first `prefer`, whether or not that director leads Raft. The last one is
# then merged with a group on the other director.
for preferred in "$(on_host $VIP)" "$(other "$(on_host $VIP)")"; do
  applied shop=$VIP
  # Until the deleted group's lease has expired, only its holder can win the address.
  sleep 0.5
  rules "$SCRATCH/prefer.toml" shop=$VIP blog=$OTHER
  sed -i "/^addresses = .*$OTHER/a prefer = [\"$preferred\"]" "$SCRATCH/prefer.toml"
  on d1 lvs-agent apply --prune "$SCRATCH/prefer.toml" >/dev/null || give_up "cannot add blog"
  wait_until 10 has_host $OTHER || give_up "not exactly one director has $OTHER"
  expect_eq "the new group's director" "$(on_host $OTHER)" "$preferred"
done
expect "they are on two directors" not [ "$(on_host $OTHER)" = "$(on_host $VIP)" ]
wait_until 20 serves_at $OTHER || give_up "$OTHER is not served"
undisturbed_by merge_across 10 1 both=$VIP,$OTHER
