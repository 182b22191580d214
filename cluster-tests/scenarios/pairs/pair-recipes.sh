#!/bin/bash
# A pair follows two recipes of docs/common-setups.md, one with real HAProxy. With the group of
# docs/clouds.md, the survivor runs its move script although the only voter is lost.
# lab: --cluster none --packages haproxy:haproxy
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/pair.sh"
. "$(dirname "$0")/../../lib/manual.sh"

POLL=0.5
apply() { show_output on d1 lvs-agent apply --wait --prune - || give_up "the example is not applied"; }
# Each proxy has a backend of its own, so a response shows which proxy it passed.
declare -A BACKEND=([d1]=r1 [d2]=r2)
start_proxy() { on "$1" haproxy -D -p "$SCRATCH/$1.pid" -f "$SCRATCH/$1.cfg"; }
stop_proxy() { kill -9 "$(cat "$SCRATCH/$1.pid")" && let_others_run; }

echo "== A proxy that binds only the VIP"
for host in d1 d2; do
  {
    printf '%s\n' global 'maxconn 100' 'nbthread 1' defaults timeout\ {client,connect,server}\ 5s
    printf '%s\n' 'backend app' 'mode http' "server app $(address ${BACKEND[$host]}):80"
    example common-setups Bind haproxy
  } >"$SCRATCH/$host.cfg"
  refused "$host: binding without the sysctl" 'Cannot assign requested address' start_proxy $host
  on $host sh -ec "$(example common-setups Bind sh | sed "s|/etc/sysctl.d|$SCRATCH|")"
  expect "$host: the proxy starts without the VIP" start_proxy $host
  setting $host "$(guide_track)"
done
# r3 is the gateway, and a partner that admits only the VIP.
on r3 sh -ec "ip addr add 10.0.0.1/24 dev eth0; ip addr add 192.0.2.1/32 dev lo
  nft 'table ip partner { chain input { type filter hook input priority 0; ip daddr 192.0.2.1 ip saddr != $VIP drop; }; }'"
form_pair < <(floating_file && example common-setups Send toml)
active=$(holder)
standby=$(other "$active")
expect "the active proxy serves" gives "${BACKEND[$active]}" fetch
expect "its own address is closed" not fetch "$(address "$active")"
expect "it sends from the VIP" gives r3 on "$active" curl -s -m 1 http://192.0.2.1/
stop_proxy "$active"
expect "the other proxy takes over" wait_until 10 gives "${BACKEND[$standby]}" fetch
expect "it sends from the VIP too" gives r3 on "$standby" curl -s -m 1 http://192.0.2.1/
stop_proxy "$standby"

echo "== Active-active"
for host in d1 d2; do sed -i "s/$VIP//" "$SCRATCH/$host.cfg" && start_proxy $host; done
apply < <(example common-setups An toml)
vips_give() { gives "$1" fetch 10.0.0.100 && gives "$2" fetch 10.0.0.101; }
expect "each machine serves one address" wait_until 20 vips_give r1 r2
for host in d1 d2; do
  survivor=${BACKEND[$(other $host)]}
  stop_proxy $host
  expect "without the proxy of $host, the other serves both" wait_until 10 vips_give "$survivor" "$survivor"
  start_proxy $host
  expect "the address returns to $host" wait_until 20 vips_give r1 r2
done

echo "== A cloud address"
chmod a+x "$SCRATCH" && install -m 666 /dev/null "$SCRATCH/claims"
apply < <(example clouds 'Cloud addresses' toml)
for host in d1 d2; do
  printf '#!/bin/sh\n[ "$3" != MASTER ] || echo %s >%s\n' $host "$SCRATCH/claims" >"$SCRATCH/claim"
  on $host sh -c "chmod 755 /etc/lvs-agent && install -D $SCRATCH/claim /etc/lvs-agent/checks/aws-address"
  setting $host "$(example clouds AWS toml | sed s/lvs-check/nobody/)"
  expect "$host reloads" show_output on $host lvs-agent reload
done
claimed_by() { gives "$1" cat "$SCRATCH/claims"; }
wait_until 10 test -s "$SCRATCH/claims" || give_up "nobody claims the address"
lost=$(voter d1)
claimed_by "$lost" || show_output on d1 lvs-agent switchover public --wait
expect "the voter has the address" wait_until 10 claimed_by "$lost"
power-off "$lost"
expect "the survivor claims it" wait_until 5 claimed_by "$(other "$lost")"
