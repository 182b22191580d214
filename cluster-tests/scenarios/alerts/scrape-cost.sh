#!/bin/bash
# Measures a scrape of 10,000 checked servers, and how soon a failed server leaves IPVS while clients
# scrape without pause and others never read their response.
# lab: --figures --time real --cluster none --real-servers 4 --memory 2048 --timeout 600 -- it measures CPU time
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/many-servers.sh"

# Only the directors run agents. Five would saturate the guest's one CPU before the first scrape.
many_servers 500 d1 d2
direct_routing "$VIP"
for host in d1 d2; do setting $host '[http]' 'listen = "0.0.0.0:7480"' 'allow_insecure = true'; done
form-cluster --hosts d1,d2 "$SCRATCH/none.toml" >/dev/null || give_up "the cluster could not be formed"
# All services share the probes of port 80. The lab's own service is added for the fault.
sed 's/^port = 80/port = 7/; /^address = /a agentless = true' "$(dirname "$0")/../../cluster.toml" >"$SCRATCH/none.toml"
apply_services 20 'vip_probe = false' '[service.check]' 'type = "tcp"' 'port = 80' 'interval = "10s"' 'timeout = "5s"' 'in_path = false'
POLL=2 wait_until 120 both all_in || give_up "the servers are not in rotation"
sleep 10

url=http://$(address d1):7480
# median_ms PATH: the median of nine requests, far enough apart to miss the agent's caches.
median_ms() {
  for _ in {1..9}; do on c curl -sf -o /dev/null -w '%{time_total}\n' "$url$1" && sleep 2; done |
    sort -n | awk 'NR == 5 { printf "%d\n", $1 * 1000 }'
}
on c curl -sf "$url/metrics" >"$SCRATCH/metrics"
expect_ge servers_scraped "$(grep -c '^lvs_server_connections_total' "$SCRATCH/metrics")" 10000
figure series "$(grep -c '^lvs_' "$SCRATCH/metrics")"
figure scrape_kb $(($(wc -c <"$SCRATCH/metrics") / 1000))
sleep 2
figure scrape_ms "$(median_ms /metrics)"
page='/data/overview?conditions=3&vips=5&services=100&pool=50&nodes=10&brief=true'
figure page_ms "$(median_ms "$page")"
figure page_kb $(($(on c curl -sf "$url$page" | wc -c) / 1000))

# Lists one service, because polling the whole table would take the guest's CPU from the agents.
is_out() { ! on d1 ipvsadm -Ln -t "$VIP:7" | grep -qE -- "-> $(address "$1"):7 +Route +[1-9]"; }
# removal NAME: the time from a crash until d1 has removed the server, for each of three.
removal() {
  local server times=''
  for server in r1 r2 r3; do
    crash-web $server
    expect "$1: the server leaves the rotation" wait_until 20 is_out $server
    times+="$WAITED,"
    start-web $server
    POLL=1 wait_until 90 not is_out $server || give_up "the server does not return"
  done
  figure "$1" "${times%,}"
}
removal removal_ms_at_rest
start busy on c bash -c "while :; do curl -s -o /dev/null $url/metrics; done"
start slow on c bash -c "for _ in {1..24}; do exec {fd}<>/dev/tcp/$(address d1)/7480; printf 'GET /metrics HTTP/1.1\r\nHost: d1\r\n\r\n' >&\$fd; done; exec sleep 600"
removal removal_ms_while_scraped
end busy slow
