# Counts the nodes' ARP frames, as a switch with ARP inspection does.
# shellcheck shell=bash

capture_arp() { start frames sh -c 'exec tcpdump -i any -n -tt -l --immediate-mode -s 80 arp 2>/dev/null'; }
# within_limit NAME: judges the frames that have entered the nodes' switch ports since the last call.
JUDGED=0
within_limit() {
  sleep 2.5
  expect_le "$1_frames_per_s" "$(awk -v judged=$JUDGED '$2 ~ /^[dr][0-9]-0$/ && $3 != "Out" {
      sent[$2, ++last[$2]] = $1
      while ($1 - sent[$2, old[$2] + 1] >= 1) old[$2]++
      if (NR > judged && last[$2] - old[$2] > most) most = last[$2] - old[$2]
    } END { print most }' "$SCRATCH/frames")" 15
  JUDGED=$(wc -l <"$SCRATCH/frames")
  cp "$SCRATCH/frames" "$LVS_LAB_LOG/frames.log"
}
