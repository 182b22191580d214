#!/bin/bash
# Tunnels without a default kernel device: IPv4 in IPv6 by IPIP and GUE, and GRE with checksums. The
# agent creates a device on each real server, restores it when deleted, and removes it afterwards.
. "$(dirname "$0")/../../lib.sh"

for host in d1 d2 r1 r2 r3; do add_v6_address $host; done
expect "the cluster serves at first" wait_until 20 serves

finds_no_more() {
  on r1 lvs-agent verify >"$SCRATCH/found"
  grep -q ' checks by ' "$SCRATCH/found" && ! grep -E '^[^ ]+: ' "$SCRATCH/found" | grep -qvF "another program keeps changing the agent's settings"
}
# by NAME SERVER-ADDRESSES DEVICE KEYS: serves an IPv4 VIP through this tunnel. DEVICE is the prefix
# of the device name on the servers.
by() {
  {
    printf '[[vip]]\nname = "web"\naddresses = ["%s"]\ninterface = "eth0"\n' "$VIP"
    printf '[[service]]\nname = "http"\nvip = "web"\nport = 80\nscheduler = "rr"\nforward = "tun"\n%b\n' "$4"
    printf '[service.check]\ntype = "http"\ninterval = "500ms"\n'
    for n in 1 2 3; do printf '[[service.server]]\nname = "r%d"\naddress = "%s%d"\nnode = "r%d"\n' $n "$2" $n $n; done
  } >"$SCRATCH/$1.toml"
  expect "$1 is applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/$1.toml"
  in_every_kernel() { [ "$(status d1 '.cluster.revision as $new | [.nodes[].revision == $new] | all')" = true ]; }
  expect "$1: every node's kernel has it" wait_until 15 in_every_kernel
  all_in() { [ "$(status d1 '[.services[0].servers[] | select(.state == "in")] | length')" = 3 ]; }
  serves_by() { all_in && for _ in 1 2 3 4 5 6; do on c curl -sf -m 0.3 -o /dev/null "http://$VIP/" || return; done; }
  expect "$1: all servers are in, and answer" wait_until 15 serves_by
  device() { on r1 ip -o link show up | grep -o "$1[0-9a-f]*" | head -n 1; }
  has_device() { [ "$(device "$1")" ]; }
  expect "$1: r1 has a device for it" has_device "$3"
  on r1 ip link delete "$(device "$3")"
  expect "$1: a deleted device is restored" wait_until 3 has_device "$3"
  # Checks may have failed while the device was missing.
  sleep 2
  expect "$1: all servers are in again" wait_until 15 serves_by
  expect "$1: verify finds nothing but that it was deleted" wait_until 10 finds_no_more
  start probe on c probe http "http://$VIP/" --every 10 --for 2
  collect probe
  expect_eq "$1: failed requests" "$(value failed "$LINE")" 0
}
by ipip-in-ipv6 2001:db8::2 lvs-ip6- ''
by gue-in-ipv6 2001:db8::2 lvs-ip6- 'tunnel = "gue"'
by gre-with-checksums 10.0.0.2 lvs-gre- 'tunnel = "gre"\ntunnel_checksum = "full"'

# The kernel's own device is set down afterwards, unless another program has begun to use it.
is_up() { on "$1" ip -o link show up | grep -q tunl0; }
sed '/^tunnel/d' "$SCRATCH/gre-with-checksums.toml" >"$SCRATCH/ipip.toml"
on d1 lvs-agent apply --prune --wait "$SCRATCH/ipip.toml" >/dev/null
expect "IPIP uses tunl0" is_up r3
on r2 ip addr add 172.20.2.1/32 dev tunl0
on d1 lvs-agent apply --prune --wait "$SCRATCH/gre-with-checksums.toml" >/dev/null
expect "an unused tunl0 goes down" not is_up r3
expect "one with an address stays up" is_up r2

expect "r1 leaves" show_output on r1 lvs-agent leave --yes
expect_eq "leftovers on r1" "$(on r1 sh -c 'ip -o link; ip fou show' | grep -cE 'lvs-|gue')" 0
