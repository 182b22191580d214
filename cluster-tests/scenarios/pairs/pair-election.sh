#!/bin/bash
# Why docs/two-nodes.md uses VRRP: it measures 100 ms and a lease with fallback, for power loss of
# the voter and of the other node, 20% packet loss, and a cut between the two nodes.
# lab: --cluster none --real-servers 1 --figures -- twelve power losses and four minutes of packet loss
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/pair.sh"

for host in d1 d2; do own_web $host; done
form_pair < <(guide_file)
activate() { holds "$1" || on d1 lvs-agent switchover web --to "$1" --wait >/dev/null; }
# judged MODE NAME VALUE BOUND: only the guide's choice must meet the bound.
judged() { if [ "$1" = vrrp ]; then expect_le "$1_$2" "$3" "$4"; else figure "$1_$2" "$3"; fi; }

for mode in vrrp lease; do
  [ $mode = vrrp ] || guide_file | sed '/vip.vrrp/,$d' | show_output on d1 lvs-agent apply - || give_up "no lease"
  for role in voter other; do
    worst=0
    for phase in 0.51 0.54 0.58; do
      pair_is_whole && node=$(voter d1)
      [ $role = voter ] || node=$(other "$node")
      activate "$node" && sleep 4
      start probe on c probe http "http://$VIP/" --every 10 --for 3
      sleep $phase && power-off "$node" && collect probe
      outage=$(value outage_ms "$LINE") worst=$((outage > worst ? outage : worst))
      power-on "$node" && own_web "$node"
    done
    judged $mode "power_loss_of_${role}_ms" $worst 600
  done

  for role in voter other; do
    pair_is_whole && node=$(voter d1)
    [ $role = voter ] || node=$(other "$node")
    activate "$node" && sleep 4
    start watch watch-holders --every 20 --no-arp --for 60
    loss "$node" 20 && collect watch && heal
    judged $mode "moves_under_loss_on_$role" "$(value changes "$LINE")" 0

    pair_is_whole && activate "$node" && sleep 4
    start probe on c probe http "http://$VIP/" --every 10 --for 8
    sleep 1 && cut d1 d2 && sleep 4 && heal && collect probe
    judged $mode "outage_by_cut_from_${role}_ms" "$(value outage_ms "$LINE")" 600
  done
done
