#!/bin/bash
# Runs outside the lab, beside the scenario web-page: a relay to three nodes, and the browser test.
set -euo pipefail
. "$(dirname "$(readlink -f "$0")")/../../scripts/lib/common.sh"
web_tools
for host in d1 d2 r1; do "$LVS_LAB_PROGRAM" relay-listen 127.0.0.1:0 "$LVS_LAB_EXCHANGE/$host" & done
node "$ROOT/cluster-tests/web/page.test.js"
