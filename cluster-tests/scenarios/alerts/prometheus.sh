#!/bin/bash
# Debian's Prometheus scrapes the cluster over TLS with a password. The metrics pass promtool, every
# dashboard query returns data, and a killed server and a killed director each fire their own alert.
# lab: --cluster none --packages prometheus:prometheus,openssl:openssl -- alerts fire only after 30 s
. "$(dirname "$0")/../../lib.sh"

EXAMPLES=$(readlink -f "$(dirname "$0")/../../../examples")
HOSTS_SCRAPED=(d1 d2 r1)
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -subj /CN=lab -keyout "$SCRATCH/key" -out "$SCRATCH/crt" \
  -addext subjectAltName=DNS:lb.example.org,IP:10.0.0.11,IP:10.0.0.12,IP:10.0.0.21 2>/dev/null
echo lab-password >"$SCRATCH/password"
for host in "${HOSTS_SCRAPED[@]}"; do
  setting "$host" '[http]' 'listen = "0.0.0.0:7480"' "certificate = '$SCRATCH/crt'" "key = '$SCRATCH/key'" "password_file = '$SCRATCH/password'"
done
setting r2 '[http]' 'listen = "127.0.0.1:7480"' "password_file = '$SCRATCH/missing'"
form-cluster "$(dirname "$0")/../../cluster.toml" >/dev/null || give_up "the cluster could not be formed"

# get HOST PATH [OPTION…]: requests a path without the password. code prints the status instead.
get() { on c curl -sS -m 10 --cacert "$SCRATCH/crt" "${@:3}" "https://$(address "$1"):7480$2"; }
code() { get "$@" -o /dev/null -w '%{http_code}'; }
LOGIN=(-u monitor:lab-password)
expect_eq "/healthz without a password" "$(get d1 /healthz)" ok
expect_eq "/metrics without a password" "$(code d1 /metrics)" 401
expect_eq "a name of the certificate" "$(code d1 / "${LOGIN[@]}" -H 'Host: lb.example.org')" 200
expect "/metrics honours gzip" gzip -t <(get d1 /metrics "${LOGIN[@]}" -H 'Accept-Encoding: gzip')
expect_eq "another name" "$(code d1 / "${LOGIN[@]}" -H 'Host: example.net')" 421
expect "a node whose listener fails runs, and names the file" problem r2 "listener has failed: cannot read $SCRATCH/missing"
cp "$SCRATCH/password" "$SCRATCH/missing"
expect "its listener starts once the file exists" wait_until 5 on r2 curl -sf -o /dev/null http://127.0.0.1:7480/healthz

sed -e "s|/etc/prometheus/lvs-ca.crt|$SCRATCH/crt|; s|/etc/prometheus/lvs.password|$SCRATCH/password|" \
  -e "s|- alerts.yml|- $EXAMPLES/prometheus/alerts.yml|; s|15s|5s|" \
  -e '/^alerting:/,/^$/d' \
  -e 's|targets: .*|targets: ["10.0.0.11:7480", "10.0.0.12:7480", "10.0.0.21:7480"]\n        labels: { node: any, service: any }|' \
  "$EXAMPLES/prometheus/prometheus.yml" >"$SCRATCH/prometheus.yml"
start prometheus on c prometheus --config.file "$SCRATCH/prometheus.yml" --storage.tsdb.path "$SCRATCH/tsdb" 2>"$LVS_LAB_LOG/prometheus.log"
start probe on c probe http "http://$VIP/" --every 200 --for 600
query() { on c curl -s http://127.0.0.1:9090/api/v1/query --data-urlencode "query=$1" | jq -r "$2" 2>/dev/null; }
is() { [ "$(query "$1" '.data.result[0].value[1]')" = "$2" ]; }
firing() { query 'ALERTS{alertstate="firing"}' '[.data.result[].metric | "\(.alertname) \(.server // .node // .subject)"] | sort | join(", ")'; }
fires() { firing | grep -q "$1"; }
POLL=3
wait_until 60 is 'count(count_over_time(lvs_raft_quorum[1m]) >= 3)' 3 || give_up "Prometheus does not scrape three nodes"
expect "no alert is pending in a healthy cluster" is 'count(ALERTS) or vector(0)' 0
rate=$(query 'sum(rate(lvs_service_connections_total[15s]))' '.data.result[0].value[1] | tonumber | round')
# The client opens five connections a second, and the VIP probes add a few.
expect "the rate of $rate connections per second matches the client" test "$rate" -ge 4 -a "$rate" -le 8
expect "a real server's status has the active director's traffic" test "$(status r3 '.services[0].traffic.connections')" -gt 20

crash-web r2
on "$(holder)" ipvsadm -Z
expect "a killed server fires an alert" wait_until 60 fires .
expect "no counter falls when a server leaves or IPVS is zeroed" is 'sum(resets(lvs_service_connections_total[2m])) + sum(resets(lvs_server_connections_total[2m]))' 0
expect_eq "the alerts" "$(firing)" "LvsServerDown r2"
for host in "${HOSTS_SCRAPED[@]}"; do
  get "$host" /metrics "${LOGIN[@]}" >"$LVS_LAB_LOG/$host.metrics"
  expect "promtool accepts the metrics of $host" promtool check metrics <"$LVS_LAB_LOG/$host.metrics"
done
queries=0 empty=''
while read -r expression; do
  queries=$((queries + 1))
  [ "$(query "$expression" 'any(.data.result[]; .value[1] != "NaN")')" = true ] || empty+="$expression; "
done < <(jq -r '(.panels[].targets[]?.expr), (.templating.list[] | select(.type == "query") | .query | capture("\\((?<series>.*),").series)' \
  "$EXAMPLES/grafana/dashboard.json" | sed 's/$job/lvs/g; s/$service/.*/g; s/$__rate_interval/20s/g')
expect_ge dashboard_queries $queries 30
expect_eq "dashboard queries without data" "$empty" ""

start-web r2
active=$(holder)
takeovers="lvs_vip_takeovers_total{instance=\"$(address "$(other "$active")"):7480\"}"
before=$(query "$takeovers" '.data.result[0].value[1]')
power-off "$active"
expect "a killed director fires an alert" wait_until 70 fires Director
expect_eq "the alerts" "$(firing)" "LvsDirectorDown $active"
expect "the standby counts one takeover" is "$takeovers" $((before + 1))
end prometheus probe
