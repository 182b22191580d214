# Sourced by scenarios that watch nftables. They need `--packages nft:nftables`.
# shellcheck shell=bash

# generation HOST: grows by one with each transaction.
generation() { on "$1" probe generation; }
has_fence() { on "$1" nft list set arp lvs-agent guarded 2>/dev/null | grep -qF "$VIP"; }
