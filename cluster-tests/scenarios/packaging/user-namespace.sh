#!/bin/bash
# A real server in an unprivileged container gets its VIP although the host has IPVS loaded, and
# `doctor` says that a director cannot run there.
# lab: --alone -- the link of r2 ends with the container
. "$(dirname "$0")/../../lib.sh"

stop-agent r2
on r2 unshare --user --map-root-user --net --mount \
  sh -c 'mount -t sysfs sysfs /sys && echo $$ && exec sleep 600' >"$SCRATCH/container" &
wait_until 5 test -s "$SCRATCH/container" || give_up "no container"
container=$(<"$SCRATCH/container")
inside() { nsenter --target "$container" --user --net --mount --preserve-credentials "$@"; }
has_vip() { inside ip -o address show dev lo | grep -q " $VIP/"; }

on r2 ip link set eth0 netns "$container" &&
  inside sh -ec 'ip link set lo up; ip address add 10.0.0.22/24 dev eth0; ip link set eth0 up' ||
  give_up "the container has no network"
inside lvs-agent run >>"$LVS_LAB_LOG/r2.agent.log" 2>&1 &
expect "the server gets its VIP" wait_until 20 has_vip
expect "doctor accepts the server" inside lvs-agent doctor
refused "a director" 'error +modules: .*user namespace' inside lvs-agent doctor --roles director
