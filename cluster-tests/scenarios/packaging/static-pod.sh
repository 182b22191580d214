#!/bin/bash
# The static pod of examples/containers, under runc: the first node has the VIP before any API server
# answers, nodes join one by one without moving it, and it then follows a ready API server.
# lab: --cluster none --alone --real-servers 1 --images --packages runc:runc,openssl:openssl,/usr/lib/python3/dist-packages/yaml:python3-yaml -- runc starts for every command
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/runc.sh"
. "$(dirname "$0")/../../lib/enrol.sh"

use_pod
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=apiserver -keyout "$SCRATCH/key" -out "$SCRATCH/certificate" 2>/dev/null
# start_api HOST: answers /readyz with the file $SCRATCH/HOST/readyz, which is a whole response.
start_api() {
  mkdir -p "$SCRATCH/$1" && respond "$1" '200 OK'
  on "$1" env -C "$SCRATCH/$1" openssl s_server -quiet -HTTP -accept 6443 -key "$SCRATCH/key" -cert "$SCRATCH/certificate" >/dev/null 2>&1 </dev/null &
}
respond() { printf 'HTTP/1.0 %s\r\n\r\n%s\n' "$2" "${3:-ok}" >"$SCRATCH/$1/readyz"; }
api_is_ready() { on c curl -skf -m 1 "https://$VIP:6443/readyz"; }
start_pod() { start_container "$1" "$LVS_LAB_BUNDLE"; }
configure() {
  sed "s/10.0.0.13/$(address r1)/" "$EXAMPLES/kubernetes/agent.toml" | put_file "$1" agent.toml
  put_file "$1" cluster.toml <"$EXAMPLES/kubernetes/cluster.toml"
  put_file "$1" enrol.secret <<<"$SECRET"
}
has_joined() { [ "$(status_within "$1" .cluster.quorum)" = true ]; }

echo "== the first node"
configure d1
on d1 sh -c "$(grep '^sed ' "$EXAMPLES/kubernetes/README.md")"
expect "its pod starts" start_pod d1
expect "it has the VIP without an API server" wait_until 10 holds d1
sleep 3
expect "it keeps the VIP while its track fails" holds d1
expect "its liveness probe passes" is_healthy d1
start_api d1
expect "kubeadm would reach the API server" wait_until 5 api_is_ready
POLL=1 wait_until 15 eval '[ "$(status_within d1 ".vips[0].less_fit | length")" = 0 ]' || give_up "the track does not pass"

echo "== two more nodes"
start watch watch-holders --every 20 --for 100
configure d1
expect "the first node loads the full list" show_output within d1 lvs-agent reload
for host in d2 r1; do
  configure $host
  expect "the pod of $host starts" start_pod $host
  POLL=1 expect "it joins" wait_until 15 has_joined $host
  start_api $host
done
expect_ok "health with three nodes" d1
end watch && collect watch
expect_eq "changes of holder" "$(value changes "$LINE")" 0
expect "doctor passes" show_output within d1 lvs-agent doctor --vip-only

echo "== the active node pauses"
# Its lease expires, and it takes the VIP again.
mark && pause_machines 2 d1 && sleep 2
expect "no other node takes the VIP in a pause of 2 s" not logged 'VIP acquired' d2 r1
expect "the node has it afterwards" holds d1

echo "== an API server that is not ready"
respond d1 '500 Internal Server Error' '[-]etcd failed: reason withheld'
expect "the VIP leaves it" wait_until 10 eval 'held && ! holds d1'
expect_le moved_after_ms "$WAITED" 1000
expect "status gives the API server's reason" eval 'status_within d1 ".problems[]" | grep "track apiserver.*etcd failed"'
expect "clients reach a ready one" wait_until 2 api_is_ready
expect "its liveness probe still passes" is_healthy d1
expect_eq zombies "$(zombies d1)" 0
respond d1 '200 OK'

echo "== the kubelet restarts the first pod"
expect "it stops in time" stop_container d1
expect "it starts" start_pod d1
expect_ok "health afterwards" d1

echo "== the active node loses power"
power-off "$(holder)"
expect "clients reach another node" wait_until 4 api_is_ready
