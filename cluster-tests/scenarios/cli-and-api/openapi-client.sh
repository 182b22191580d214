#!/bin/bash
# openapi-python-client generates a client from the agent's document without a warning. With a
# read-only identity, that client calls every read-only route and parses the response.
# lab: --cluster none --packages /usr/share/doc/python3-venv:python3-venv --beside cluster-tests/openapi/client.sh
. "$(dirname "$0")/../../lib.sh"

setting d1 '[api]' 'listen = "127.0.0.1:7443"'
form-cluster || give_up "no cluster"
cd "$LVS_LAB_EXCHANGE" || exit 1
on d1 curl -sf --unix-socket /run/lvs-agent/agent.sock http://localhost/v1/openapi.json >openapi.json || give_up "no document"
on d1 lvs-agent identity create reader --read-only >/dev/null || give_up "no identity"
sed 's/^weight = 1/weight = 2/' "$LVS_LAB_CLUSTER" >cluster.toml

# Connections, an override and a failure fill the optional parts of the responses.
start long on c probe tcp "$VIP:80" --connections 3 --every 1000 --for 3600
on d1 lvs-agent drain http/r1 >/dev/null
crash-web r3
wait_until 10 not sends_to d1 r3 || give_up "r3 is still in rotation"

until [ -e relay/address ] || [ -e ended ]; do sleep 0.5; done
start relay on d1 relay 127.0.0.1:7443 "$PWD/relay"
touch start
until [ -e ended ]; do sleep 0.5; done
end relay long

expect "the generator has no warning" show_output not grep -iE -A 4 'warning|error|skip' generated
expect_eq "generated operations" "$(find lvs_client/api -name '[a-z]*.py' | wc -l)" "$(jq '[.paths[][]] | length' openapi.json)"
while read -r passed name; do verdict "$passed" "$name"; done <called
expect_eq "read-only operations called" "$(grep -c '^yes' called)" "$(jq '[.paths[][] | select(."x-access" == "read-only")] | length' openapi.json)"
