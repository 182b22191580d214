#!/bin/bash
# A server that passes its checks, but has no route back to the clients, is named.
. "$(dirname "$0")/../../lib.sh"

wait_until 20 serves || give_up "the cluster does not serve"
sed '/^scheduler/d; /^port = 80/a scheduler = "rr"' "$LVS_LAB_CLUSTER" | on d1 lvs-agent apply --wait - || give_up "the file is refused"
# Long requests keep the counters from looking like those of a stalled service.
start probe on c probe http "http://$VIP/?$(printf '%01000d' 0)" --every 100 --for 60
on r2 ip route add blackhole "$(address c)"
POLL=2
expect "r2 is named" wait_until 20 problem r1 'their connections to r2 never complete'
on r2 ip route del blackhole "$(address c)"
expect "the report ends with the fault" wait_until 6 on r1 lvs-agent health
end probe && collect probe
