#!/bin/bash
# The output of `bgp-config` works with FRR 10 over IPv4 and IPv6: maintenance, a restart of the
# daemon, a dead agent, and a power loss without BFD.
# lab: --cluster none --routing-daemons --packages bird:bird2,vtysh:frr -- waits for BFD and the hold time
. "$(dirname "$0")/../../lib.sh"
DAEMON=frr10
. "$(dirname "$0")/../../lib/bgp-daemon.sh"
