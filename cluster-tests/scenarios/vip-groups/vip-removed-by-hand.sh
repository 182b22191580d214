#!/bin/bash
# A VIP deleted manually from the holder is restored within 100 ms, announced and reported as drift.
# It does not move, and no request fails.
# lab: --gate --both-kernels
. "$(dirname "$0")/../../lib.sh"

expect "the cluster serves at first" wait_until 20 serves
director=$(holder)
start arp on c timeout 60 tcpdump -lnni eth0 "arp and arp[14:4] = 0x0a000064 and arp[24:4] = 0x0a000064"
start probe on c probe http "http://$VIP/" --every 5 --for 20
start watch watch-holders --every 2 --no-arp --for 20 --log "$SCRATCH/holders"
sleep 4
announced() { grep -c "$VIP" "$SCRATCH/arp"; }
since() { tail -n +$((MARK[$LVS_LAB_LOG/$1.agent.log] + 1)) "$LVS_LAB_LOG/$1.agent.log" | grep -cE -- "$2"; }
mark
before=$(announced)
for ((n = 1; n <= 5; n++)); do
  on "$director" ip addr del "$VIP/32" dev eth0 || give_up "the VIP stays"
  sleep 0.5
done
expect "the VIP is present" holds "$director"
expect_ge announcements $(($(announced) - before)) 10
expect_eq "lines that log it as drift" "$(since "$director" "restored a VIP that another program removed.* places=\"?$VIP on eth0\"? drifted=true")" 5
expect "probe and watch ran to the end" end probe watch
collect watch
expect_le holders_max "$(value holders_max "$LINE")" 1
gap=$(awk '{ if (since != "" && $1 - since > most) most = $1 - since; since = $2 == "-" ? $1 : "" } END { printf "%d\n", most }' "$SCRATCH/holders")
expect_le gap_ms "$gap" 100
collect probe
expect_le outage_ms "$(value outage_ms "$LINE")" 100
expect_eq failed "$(value failed "$LINE")" 0
# Delete it continuously. The VIP is missing most of the time, but no other director takes it.
begun=0 now=0
now_ms begun now
for ((n = 0; n < 100; n++)); do
  on "$director" ip addr del "$VIP/32" dev eth0 2>/dev/null
  sleep 0.01
done
now_ms now
sleep 0.2
times=$(($(since "$director" "restored a VIP that another program removed") - 5))
expect_le put_back_per_s $((times * 1000 / (now - begun))) 25
# It is restored at least every 100 ms, apart from the last partial interval.
expect_ge times_put_back "$times" $(((now - begun) / 100 - 1))
expect "the VIP is still held at the end" holds "$director"
show_output on r1 lvs-agent events --kind drift
expect "any node lists the event" grep -q "drift-put-back .*$director: reverted another program's change to the kernel (found nothing): add $VIP on eth0" "$SCRATCH/last-output"
# `events --follow` exits when its reader closes the pipe, even if no event arrives.
now_ms begun
on r1 timeout 30 lvs-agent events --follow --kind drift | head -n 1 >"$SCRATCH/first"
now_ms now
expect_eq "lines that were read" "$(grep -c drift-put-back "$SCRATCH/first")" 1
expect_le "ms until events --follow ends without its reader" $((now - begun)) 1000
expect_eq "lines of a VIP that moves" "$(since d1 'VIP (acquired|released)') $(since d2 'VIP (acquired|released)')" "0 0"
kill "${PIDS[arp]}"
