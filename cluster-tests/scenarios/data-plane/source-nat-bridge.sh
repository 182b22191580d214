#!/bin/bash
# `plan` and `apply` refuse source NAT on a bridge that calls the firewall, and name the sysctl.
# `validate` notes a service without a check.
# lab: --cluster none --real-servers 1
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/changes.sh"

SYSCTL=net.bridge.bridge-nf-call-iptables
on d1 sh -ec "ip addr flush dev eth0 && ip link set eth0 down && ip link set eth0 name port
  ip link add eth0 type bridge stp_state 0 && ip link set port master eth0 up && ip link set eth0 up
  ip addr add $(address d1)/24 dev eth0" || give_up "d1 has no bridge"
vips_alone >"$SCRATCH/vips.toml"
{
  vips_alone
  printf '%s\n' '[[service]]' 'name = "http"' 'vip = "web"' 'port = 80' 'forward = "nat"' 'source_nat = true' \
    "server = [{ name = 'r1', address = '$(address r1)', agentless = true }]"
} >"$SCRATCH/nat.toml"
exits 0 validate on d1 lvs-agent validate "$SCRATCH/nat.toml"
said '^note: service http: .*no health check'

on d1 sysctl -qw $SYSCTL=1 || { echo "this kernel has no br_netfilter" && exit; }
form-cluster --hosts d1 "$SCRATCH/vips.toml" >/dev/null || give_up "no cluster"
for command in plan apply; do
  exits 5 $command on d1 lvs-agent $command "$SCRATCH/nat.toml"
  said $SYSCTL
done
on d1 sysctl -qw $SYSCTL=0
expect "plan accepts it without the sysctl" wait_until 10 on d1 lvs-agent plan "$SCRATCH/nat.toml"
exits 0 apply on d1 lvs-agent apply --wait "$SCRATCH/nat.toml"
expect "a client is served" wait_until 5 serves_client
