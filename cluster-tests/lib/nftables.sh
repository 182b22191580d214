# Sourced by scenarios that watch nftables. They need `--packages nft:nftables`.
# shellcheck shell=bash

# generation HOST: grows by one with each transaction.
generation() { on "$1" probe generation; }
has_fence() { on "$1" nft list set arp lvs-agent guarded 2>/dev/null | grep -qF "$VIP"; }
# taps HOST: the number of packet sockets that receive IP, summed over 100 samples.
taps() {
  on "$1" bash -c 'for _ in {1..100}; do cat /proc/net/packet && sleep 0.013; done' |
    awk '$4 ~ /^(0003|0800|86dd)$/ && $6 == 1 { count++ } END { print count + 0 }'
}
