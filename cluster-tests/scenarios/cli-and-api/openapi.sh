#!/bin/bash
# Every operation's real requests and responses match the agent's OpenAPI document. An identity's PEM
# file works in curl, openssl and Python.
# lab: --cluster none --packages /usr/bin/jsonschema:python3-jsonschema,openssl:openssl -- forms two clusters and calls every route
. "$(dirname "$0")/../../lib.sh"

manual=$(readlink -f "$(dirname "$0")/../../../docs/automation.md")
cd "$SCRATCH" || exit 1
setting d1 '[api]' 'listen = "10.0.0.11:7443"'
form-cluster --hosts d1,d2,r1,r2 || give_up "no cluster"
start-agent r3 && wait_until 5 answers r3
socket=(--unix-socket /run/lvs-agent/agent.sock)
on d1 curl -sf "${socket[@]}" http://localhost/v1/openapi.json >openapi.json || give_up "no document"
cp openapi.json "$LVS_LAB_LOG/"

# call STATUS HOST METHOD PATH [BODY]: records the exchange. A PATH such as tokens/{id=1} gives both
# the route and its parameter. The response is in the file `response`.
call() {
  local url route answer
  url=$(sed 's/{[a-z]*=\([^}]*\)}/\1/' <<<"$4") route=$(sed 's/=[^}]*}/}/; s/?.*//' <<<"$4")
  answer=$(on "$2" curl -s "${socket[@]}" -X "$3" -o response -w '%{http_code} %{content_type}' ${5:+--json "$5"} "http://localhost/v1/$url")
  if [ "${answer%% *}" = "$1" ]; then verdict yes "$3 $url: $1"; else verdict no "$3 $url: $answer $(head -c 300 response)"; fi
  jq -nc --arg method "${3,,}" --arg path "/v1/$route" --arg answer "$answer" --rawfile response response --arg request "${5:-}" \
    '($answer | split("[ ;]"; "")) as [$status, $type] | {$method, $path, $status, $type, $request, $response}' >>exchanges
}
file() { jq -Rsc '{file_name: "c.toml", text: .}'; }
settled() { [ "$(status d1 '.cluster.security.rotating == null and all(.nodes[]; .reachable)')" = true ]; }

echo "== Changes"
start long on c probe tcp "$VIP:80" --connections 3 --every 1000 --for 200
# r3 is no member, which gives a warning, and its web server is down.
crash-web r3
edited=$({ sed 's/^weight = 1/weight = 2/' "$LVS_LAB_CLUSTER" && echo '[ipvs.sync]'; } | file)
call 200 d1 POST plan "$edited"
call 200 d1 POST apply "$edited"
call 200 d1 POST edit '{"action": "set", "kind": "server", "name": "http/r2", "set": {"weight": "3"}}'
call 200 d1 POST rollback '{"options": {"confirm_within_s": 60}}'
call 200 d1 POST confirm '{}'
call 200 d1 POST plan/members '{"remove": ["r1"]}'
call 200 d1 POST labels '{"nodes": ["r1"], "set": {"role": "web"}}'
call 200 d1 POST maintenance '{"server": "http/r1", "change": "drain"}'
call 200 d1 POST maintenance '{"server": "r2", "change": {"weight": 5}}'
# Connection sync was just turned on, and the standby needs a few seconds to catch up.
sleep 2 && wait_until 15 fitness_is d1 "" >/dev/null
call 200 d1 POST switchover '{"group": "web"}'
call 200 d1 POST node-maintenance '{"node": "r1", "on": true}'
call 200 d1 POST ipvs/zero '{}'
call 200 d1 POST upgrade/finish
call 200 d1 GET timing
call 200 d1 POST timing '{"timing": "lan"}'
call 200 d1 POST identities '{"name": "ann", "access": "read-only", "ttl_s": 600}'
call 200 d1 POST tokens '{"ttl_s": 600, "uses": 2, "roles": ["real-server"]}'
token=$(jq -r .token response) id=$(jq -r .id response)
sleep 4

echo "== Reads"
for path in $(jq -r '.paths | to_entries[] | select(.value.get and all(.value.get.parameters[]; .required | not)) | .key[4:]' openapi.json); do
  call 200 d1 GET "$path"
done
call 200 r3 GET status
call 200 d1 GET 'history?changes=true'
call 200 r1 GET 'status?service=http'
call 200 d1 GET 'next-holder?group=web'
call 200 d1 GET 'ipvs/state?connections=true'
end long

echo "== Errors"
call 400 d1 GET 'status?colour=red'
call 409 r3 GET tokens
call 422 d1 POST plan "$(echo 'colour = 1' | file)"
call 428 d1 POST recover '{}'

echo "== Other programs use an identity"
on d1 lvs-agent identity create alice >/dev/null
expect "openssl reads the key" openssl pkey -in alice.pem -noout
expect_eq "it belongs to the certificate" "$(openssl pkey -in alice.pem -pubout | md5sum)" "$(openssl x509 -in alice.pem -pubkey -noout | md5sum)"
# example LANGUAGE WORD: prints the manual's code block that contains WORD.
example() { awk -v RS='```' -v language="$1" -v word="$2" '$1 == language && index($0, word) { sub(/^[a-z]*\n/, ""); print }' "$manual"; }
expect_eq "the manual's curl" "$(on c sh -c "$(example sh connect-to)" | jq -r .self)" d1
expect_eq "the manual's Python" "$(on c /usr/bin/python3 -c "$(example python ssl)")" "$(status d1 .health)"
expect_eq "openssl s_client" "$(printf 'GET /v1/version HTTP/1.1\r\nhost: agent\r\nconnection: close\r\n\r\n' |
  on c openssl s_client -quiet -connect 10.0.0.11:7443 -cert alice.pem -CAfile alice.pem -verify_return_error -x509_strict 2>/dev/null | head -n 1)" $'HTTP/1.1 200 OK\r'
expect "the agent's own command" show_output on c lvs-agent --server 10.0.0.11:7443 --cert alice.pem version
# Earlier releases wrote PKCS#8 v2, which has another header and ends with the public key.
{
  echo '-----BEGIN PRIVATE KEY-----'
  { printf '\x30\x51\x02\x01\x01' && openssl pkey -in alice.pem -outform der | tail -c +6 && printf '\x81\x21\x00' &&
    openssl pkey -in alice.pem -pubout -outform der | tail -c 32; } | base64 -w 64
  sed -n '/END PRIVATE KEY/,$p' alice.pem
} >old.pem
expect_eq "a file of an earlier release" "$(on c lvs-agent --server 10.0.0.11:7443 --cert old.pem status --json | jq -r .self)" d1

echo "== Members and keys"
call 200 r3 POST join "{\"seeds\": [\"10.0.0.11:7400\"], \"token\": \"$token\"}"
call 200 d1 DELETE "tokens/{id=$id}"
call 200 d1 DELETE 'identities/{name=ann}'
call 200 d1 PUT 'nodes/{name=r3}/roles' '{"roles": ["real-server", "witness"]}'
wait_until 30 settled
call 200 d1 POST keys/rotate
sleep 2 && wait_until 30 settled
call 200 d1 POST ca/rotate
call 200 r3 POST withdraw
call 200 d1 DELETE 'nodes/{name=r3}'
# Only a cluster with an external CA bars names.
call 409 d1 POST 'nodes/{name=r3}/allow'
call 200 r3 POST leave '{"force": true}'
set_roles r3 director && stop-agent r3 && start-agent r3 && wait_until 5 answers r3
call 200 r3 POST init '{}'
call 200 r3 GET restarts
call 200 r3 GET backup && backup=$(jq -c '{backup, confirmed: true}' response)
call 200 r3 POST leave '{"force": true, "confirmed": true}'
call 200 r3 POST recover "$backup"
call 200 r1 GET reload
call 200 r1 POST reload
call 200 r1 POST restart-worker

echo "== The document"
expect_eq "operations that were not called" "$(jq -rs --slurpfile api openapi.json \
  '[$api[0].paths | to_entries[] | .key as $path | .value | keys[] | "\(.) \($path)"] - map("\(.method) \(.path)") | join(", ")' exchanges)" ""
expect_eq "routes that the manual lacks" "$(jq -r --rawfile manual "$manual" \
  '[.paths | keys[] | .[4:] | gsub("{name}"; "NAME") | gsub("{id}"; "ID") | select(. as $route | $manual | test("`\($route)[`?]") | not)] | join(" ")' openapi.json)" ""
# One array has all bodies, and one schema describes each at its position. Objects are closed, so that
# an undocumented field fails too. A body without a schema gets `false`, which nothing satisfies.
jq -s --slurpfile api openapi.json '$api[0] as $api | map(
  $api.paths[.path][.method] as $operation
  | ($operation.responses[.status] | if ."$ref" then $api.components.responses[."$ref" | split("/")[-1]] else . end) as $response
  | {schema: ($response.content[.type].schema // false), body: (if .type == "application/json" then .response | fromjson else .response end)},
    (select(.request != "") | {schema: ($operation.requestBody.content."application/json".schema // false), body: (.request | fromjson)}))' exchanges >pairs
jq --slurpfile api openapi.json '{"$schema": "https://json-schema.org/draft/2020-12/schema", components: $api[0].components, prefixItems: map(.schema)}
  | walk(if type == "object" and .type == "object" and .properties and (.oneOf or .anyOf or .allOf | not) then {additionalProperties: false} + . else . end)' pairs >schema.json
jq 'map(.body)' pairs >bodies.json
validate() { show_output jsonschema --error-format $'{error.json_path}: {error.message:.300}\n' --instance "$1" schema.json; }
expect_ge bodies "$(jq length bodies.json)" 50
expect "all match the document" validate bodies.json
jq '(.[] | objects | select(.self) | .nodes[]?) += {colour: 1}' bodies.json >wrong.json
expect "an undocumented field would fail" not validate wrong.json
