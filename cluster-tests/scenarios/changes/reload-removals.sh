#!/bin/bash
# A reload replaces a whole pool without refusing a client, and removes a floating address and a
# service in use. Clients leave a sorry server on the director when the pool recovers, unless the
# director is in that pool.
# lab: --cluster none --real-servers 2
. "$(dirname "$0")/../../lib.sh"

FILE=/etc/lvs-agent/cluster.toml
service() { # PORT SERVER
  cat <<TOML
[[service]]
name = "port-$1"
vip = "web"
port = $1
drain_removed = "1m"
check = { type = "http", port = 80, path = "/" }
server = [{ name = "$2", address = "$(address "$2")", agentless = true }]
sorry_server = { address = "127.0.0.1" }
TOML
}
group() { printf '[[vip]]\nname = "%s"\ninterface = "eth0"\naddresses = ["%s"]\n' "$1" "$2"; }
load() { { group web "$VIP" && cat; } | on d1 tee $FILE >/dev/null && show_output on d1 lvs-agent reload; }
has_floating() { on d1 ip -o addr show dev eth0 | grep -qF 10.0.0.101/; }
served_by() { on c curl -s -m 1 "http://$VIP/" | grep -q "$1"; }
is_connected() { on c ss -Htn state established dst "$VIP:80" | grep -q .; }
connect() { start waiting on c bash -c "exec 3<>/dev/tcp/$VIP/80; exec sleep 60" && wait_until 1 is_connected; }

direct_routing "$VIP" "r1 r2"
start sorry on d1 web sorry 80
group web "$VIP" >"$SCRATCH/cluster.toml"
form-cluster --hosts d1 "$SCRATCH/cluster.toml" || give_up "no cluster"
on d1 sed -i "1i cluster_file = '$FILE'" /etc/lvs-agent/agent.toml
load < <(group floating 10.0.0.101 && service 80 r1 && service 7 r1) || give_up "the file is refused"
wait_until 5 served_by r1 && wait_until 5 has_floating || give_up "nothing is served"

echo "== Removals"
expect "a service in use is removed" load < <(group floating 10.0.0.101 && service 7 r1)
expect "with a warning" grep -q 'port-80 stops answering' "$SCRATCH/last-output"
expect "that names the port" grep -q "no longer forwarded.*$VIP:80" "$SCRATCH/last-output"
expect "its port is closed" wait_until 2 not served_by r1
expect "an idle service and a floating address are removed" load < <(service 80 r1)
expect "the address is gone" wait_until 2 not has_floating
expect "the first service is back" wait_until 5 served_by r1

echo "== A new pool, whose first check takes a while"
delay r1 50 && delay r2 50
traffic 30
for server in r2 r1; do
  expect "the pool becomes $server" load < <(service 80 $server)
  sleep 2
  expect "$server serves" served_by $server
done
undisturbed
heal

echo "== The sorry server"
connect && on c ss -K dst "$VIP:80" >/dev/null 2>&1
if is_connected; then echo "this kernel cannot abort sockets" && exit; fi
for sorry in "'127.0.0.1'" "'127.0.0.1', forward = 'dr'" "'$(address d1)', forward = 'dr'"; do
  load < <(service 80 r1 | sed "s/\"127.0.0.1\"/$sorry/") || give_up "the file is refused"
  crash-web r1
  wait_until 5 served_by sorry && connect || give_up "the sorry server has no client"
  start-web r1
  expect "the pool recovers" wait_until 10 sends_to d1 r1
  expect "the client of $sorry is disconnected" wait_until 1 not is_connected
  end waiting
done

echo "== A director that is its own server and sorry server"
start readiness on d1 web d1 8080
load < <(service 80 d1 | sed 's/port = 80, path/port = 8080, path/') || give_up "the file is refused"
has_sorry_server() { on d1 ipvsadm -Ln | grep -qF 127.0.0.1:80; }
wait_until 10 sends_to d1 d1 && end readiness && wait_until 5 has_sorry_server && connect || give_up "the sorry server has no client"
start readiness on d1 web d1 8080
expect "the pool recovers" wait_until 10 not has_sorry_server
expect "the client stays connected" not wait_until 2 not is_connected

echo "== Another server recovers before that director's own"
with_r2() { sed -e '/^drain_removed/a drain_failed = "2s"' -e "s/agentless = true }/&, { name = 'r2', address = '$(address r2)', agentless = true }/"; }
load < <(service 80 d1 | sed 's/port = 80, path/port = 8080, path/' | with_r2) || give_up "the file is refused"
end readiness && end waiting
wait_until 5 has_sorry_server && connect || give_up "the sorry server has no client"
has_own_server() { on d1 ipvsadm -Ln | grep -qF "> $(address d1):80"; }
wait_until 10 not has_own_server || give_up "the failed server stays in IPVS"
start readiness on r2 web r2 8080
expect "the pool recovers" wait_until 10 not has_sorry_server
expect "the client stays connected" not wait_until 2 not is_connected
