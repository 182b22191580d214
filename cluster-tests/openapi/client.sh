#!/bin/bash
# Runs outside the lab, beside the scenario openapi-client: generates a Python client from the
# agent's document, and calls the agent with it through a relay.
set -euo pipefail
here=$(dirname "$(readlink -f "$0")")
. "$here/../../scripts/lib/common.sh"
tools=$CACHE/openapi-python-client
if ! cmp -s "$here/requirements.txt" "$tools/requirements.txt"; then
  quietly "creating a Python environment" /usr/bin/python3 -m venv --clear "$tools"
  quietly "installing openapi-python-client" "$tools/bin/pip" install -r "$here/requirements.txt"
  cp "$here/requirements.txt" "$tools/"
fi
cd "$LVS_LAB_EXCHANGE"
"$LVS_LAB_PROGRAM" relay-listen 127.0.0.1:0 "$PWD/relay" &
until [ -e start ]; do sleep 0.1; done
# The generator runs ruff on its output.
PATH=$tools/bin:$PATH
openapi-python-client generate --path openapi.json --meta none --output-path lvs_client --fail-on-warning >generated 2>&1 &&
  PYTHONPATH=$PWD python "$here/call_routes.py" >called 2>&1
