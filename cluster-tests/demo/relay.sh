#!/bin/bash
# Runs outside the lab during `scripts/demo --keep`: accepts a browser's connections on a free port.
exec "$LVS_LAB_PROGRAM" relay-listen 127.0.0.1:0 "$LVS_LAB_EXCHANGE"
