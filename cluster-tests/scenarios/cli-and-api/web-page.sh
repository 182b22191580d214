#!/bin/bash
# In Chromium, the web page follows a failover, explains a failed server, shows markup as text, names
# every failing one of 50 services on its first screen, stays usable with 5,000 servers, and says when
# it is stale. cluster-tests/web/page.test.js has the checks.
# lab: --cluster none --alone --timeout 900 --packages chromium:chromium --beside cluster-tests/web/browser.sh -- it waits for a browser in real time
. "$(dirname "$0")/../../lib.sh"

# in_browser STAGE: has the browser check the page of $viewer, and reports its results.
in_browser() {
  local file=$LVS_LAB_EXCHANGE/$1 passed name
  echo "$viewer" >"$file.new" && mv "$file.new" "$file.start"
  until [ -e "$file.done" ]; do
    [ ! -e "$LVS_LAB_EXCHANGE/ended" ] || [ -e "$file.done" ] || give_up "the browser test has ended early"
    sleep 0.5
  done
  mv "$LVS_LAB_EXCHANGE"/*.png "$LVS_LAB_LOG/" 2>/dev/null
  while read -r passed name; do verdict "$passed" "$name"; done <"$file.done"
  [ $BROKEN = 0 ] || exit 1
}
# service NAME PORT LINE…: appends a service on r1 and r3 to the cluster file.
service() {
  printf '%s\n' '[[service]]' "name = '$1'" "vip = 'web'" "port = $2" "forward = 'dr'" "${@:3}" \
    "server = [{ name = 'r1', address = '10.0.0.21' }, { name = 'r3', address = '10.0.0.23' }]" >>"$SCRATCH/cluster.toml"
}
apply() { on "$viewer" lvs-agent apply --yes "$SCRATCH/cluster.toml" >"$SCRATCH/applied" 2>&1 || give_up "$(cat "$SCRATCH/applied")"; }
# fifty FAILING: applies four more VIP groups and the services app1 to app50, with 20 servers each.
# The last FAILING services check a closed port. Only $active may hold the group edge.
fifty() {
  local groups=(shop mail intern edge) n m
  {
    cat "$SCRATCH/plain.toml"
    for n in "${!groups[@]}"; do
      printf '%s\n' '[[vip]]' "name = '${groups[n]}'" "addresses = ['10.0.0.$((101 + n))']" "interface = 'eth0'"
    done
    echo "only = ['$active']"
    for n in {1..50}; do
      printf '%s\n' '[[service]]' "name = 'app$n'" "vip = '${groups[n > 45 ? 3 : n % 3]}'" "port = $((8000 + n))" \
        "forward = 'dr'" 'vip_probe = false' \
        "check = { type = 'tcp', port = $((n > 50 - $1 ? 81 : 80)), interval = '5s', in_path = false }"
      for m in {1..20}; do
        printf '[[service.server]]\nname = "m%d"\naddress = "10.0.0.%d"\nweight = %d\nagentless = true\n' $m $((200 + m)) $((1 + m % 3))
      done
    done
  } >"$SCRATCH/cluster.toml"
  apply
}
servers_down() { [ "$(status "$viewer" '[.services[].servers[].verdict | select(. != "up")] | "\(length) \(all(. == "down"))"')" = "$1 true" ]; }
# fail_services COUNT: returns once the servers of that many of the fifty are down, and all others up.
fail_services() { fifty "$1" && POLL=3 wait_until 90 servers_down $(($1 * 20)) || give_up "$1 services do not fail"; }
# view_from HOST: relays the browser to the page of HOST.
view_from() {
  viewer=$1
  until [ -e "$LVS_LAB_EXCHANGE/$viewer/address" ] || [ -e "$LVS_LAB_EXCHANGE/ended" ]; do sleep 0.5; done
  start relay on "$viewer" relay 127.0.0.1:7480 "$LVS_LAB_EXCHANGE/$viewer"
}

for host in d1 d2 r1; do
  on $host sh -c 'echo lab-password >/etc/lvs-agent/password'
  setting $host '[http]' 'listen = "127.0.0.1:7480"' 'password_file = "/etc/lvs-agent/password"'
done
for host in d1 d2 r1 r2 r3; do
  on $host sh -c 'chmod 755 /etc/lvs-agent && mkdir -p /etc/lvs-agent/checks && cat >/etc/lvs-agent/checks/markup && chmod 755 /etc/lvs-agent/checks/markup' <<'SCRIPT'
#!/bin/sh
[ "$LVS_SERVER" != r1 ] || { echo '<img src=x onerror=alert(1)>' && exit 1; }
SCRIPT
  setting $host '[scripts]' 'user = "nobody"'
done
cp "$(dirname "$0")/../../cluster.toml" "$SCRATCH/cluster.toml"
service api 7 "check = { type = 'tcp' }"
form-cluster "$SCRATCH/cluster.toml" >/dev/null || give_up "the cluster could not be formed"
active=$(holder)
view_from "$(other "$active")"
start http on c probe http "http://$VIP/" --every "$(short_or_long 100 25)" --for 3600
start api on c probe http "http://$VIP:7/" --every "$(short_or_long 300 80)" --for 3600
in_browser healthy
# The long form fills the charts, for the screenshot in the manual.
sleep "$(short_or_long 0 60)"

power-off "$active"
crash-web r2
sleep "$(short_or_long 0 25)"
in_browser failover

start-web r2
cp "$SCRATCH/cluster.toml" "$SCRATCH/plain.toml"
service odd 81 "vip_probe = false" "check = { type = 'script', script = 'markup', args = ['--password=lab-secret'], interval = '2s', in_path = false }"
apply
in_browser markup

for n in {201..220}; do on r3 ip addr add "10.0.0.$n/24" dev eth0; done
power-on "$active"
fail_services 0
in_browser fifty
end http api
fail_services 1
in_browser one-down
fail_services 10
stop-agent "$active"
in_browser ten-down
fail_services 50
in_browser all-down

cp "$SCRATCH/plain.toml" "$SCRATCH/cluster.toml"
{
  printf '%s\n' '[[service]]' "name = 'many'" "vip = 'web'" 'port = 82' "forward = 'dr'" 'vip_probe = false'
  for ((n = 0; n < 5000; n++)); do
    printf '[[service.server]]\nname = "m%d"\naddress = "10.1.%d.%d"\nagentless = true\n' $n $((n / 250)) $((n % 250 + 1))
  done
} >>"$SCRATCH/cluster.toml"
apply
on "$viewer" lvs-agent drain many/m4321 >/dev/null
in_browser large

cp "$SCRATCH/plain.toml" "$SCRATCH/cluster.toml"
apply
stop-agent "$viewer"
in_browser stopped
start-agent "$viewer"
in_browser restarted
end relay

stop-agent "$viewer"
view_from r1
in_browser outage
end relay
