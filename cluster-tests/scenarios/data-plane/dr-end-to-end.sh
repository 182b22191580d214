#!/bin/bash
# Direct routing end to end: 300 requests to three servers succeed with wlc and with rr, and only
# the holder answers ARP.
# lab: --gate --both-kernels --real-too
. "$(dirname "$0")/../../lib.sh"

director=$(holder)
cp "$LVS_LAB_CLUSTER" "$SCRATCH/wlc.toml"
# A VIP probe would take a turn in the rotation, and the shares must be exact.
sed 's/^scheduler = .*/scheduler = "rr"\nvip_probe = false/' "$LVS_LAB_CLUSTER" >"$SCRATCH/rr.toml"
for scheduler in wlc rr; do
  on d1 lvs-agent apply "$SCRATCH/$scheduler.toml" || give_up "the file with $scheduler is not accepted"
  shows() { on "$1" ipvsadm -Ln | grep -q "$VIP:80 $scheduler"; }
  wait_until 5 both shows || give_up "the kernels do not show $scheduler"
  # Let a probe that has already started finish.
  sleep 0.5

  start watch watch-holders --for 4
  probe_shares probe "http://$VIP/" --every 10 --for 3
  collect probe
  expect_eq "$scheduler.sent" "$(value sent "$LINE")" 300
  expect_eq "$scheduler.ok" "$(value ok "$LINE")" 300
  for server in r1 r2 r3; do
    if [ $scheduler = rr ]; then
      expect_eq "rr.requests.$server" "$(requests $server "$LINE")" 100
    else
      expect_ge "wlc.requests.$server" "$(requests $server "$LINE")" 1
    fi
  done
  collect watch
  expect_eq "$scheduler: most MACs that answer ARP" "$(value arp_macs_max "$LINE")" 1
  expect_eq "$scheduler: the host that answers ARP" "$(value arp "$LINE" | sed 's/:.*//')" "$director"
done
