#!/bin/bash
# Probes leave nothing in IPVS that counts as a client or holds up a drain. Checks do not pile up on
# slow servers, whose services only warn.
# lab: --packages nft:nftables,/usr/bin/python3:python3
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/vip-probe.sh"

# Each port serves one request at a time, and takes 0.7 s for it while the file `slow` exists.
cat >"$SCRATCH/serial.py" <<'PYTHON'
import contextlib, os, socket, sys, threading, time
def work():
    time.sleep(0.7 if os.path.exists(sys.argv[1]) else 0)
def serve_udp(address):
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind((address, 5300))
    while True:
        client = server.recvfrom(99)[1]
        work()
        server.sendto(b"r", client)
for address in sys.argv[2:]:
    threading.Thread(target=serve_udp, args=[address], daemon=True).start()
database = socket.create_server(("", 3306))
server = socket.create_server(("", 81), backlog=500)
while True:
    with server.accept()[0] as client, contextlib.suppress(OSError):
        if client.recv(999):
            work()
            client.send(b"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n")
PYTHON
for server in r1 r2 r3; do start serial-$server on $server /usr/bin/python3 -S "$SCRATCH/serial.py" "$SCRATCH/slow" "$(address $server)" "$VIP"; done
both firewall prerouting "ip daddr $VIP tcp dport 7 meta mark set 1"
apply < <(
  group "\"$VIP\"" '[ipvs.sync]'
  service database 'port = 3306' 'check = { type = "http", port = 80 }'
  service dns 'protocol = "udp"' 'port = 5300' 'check = { type = "udp", steps = [{ send = "x" }, { expect = "r" }] }'
  service marked 'mark = 1' 'check = { type = "tcp", port = 7 }'
  service shop 'port = 81' "$HTTP"
  service sticky 'port = 80' 'persistence = { timeout = "5m" }' "$HTTP"
)
is_healthy() { ask d1 health >/dev/null; }
POLL=1 expect "all servers are up" wait_until 20 is_healthy
sleep 6

echo "== No clients"
# Prints templates, UDP flows, half-open connections and the entries of the mark.
lasting() { on "$1" ipvsadm -Lnc | awk '$3 ~ /NONE|ASSURED|UDP|SYN_RECV/ || $5 ~ /:7$/'; }
for director in d1 d2; do expect "$director counts no probe as a client" wait_until 2 eval "[ -z \"\$(lasting $director)\" ]"; done
expect "a drain ends at once" show_output on d1 lvs-agent drain r2 --wait --timeout 5s
on d1 lvs-agent enable r2 >/dev/null

echo "== Slow servers"
touch "$SCRATCH/slow"
for _ in {1..20}; do
  sleep 1
  status d1 '.conditions[] | select(.severity == "critical") | .message'
done >"$SCRATCH/critical"
expect_eq "critical conditions" "$(sort "$SCRATCH/critical" | uniq -c)" ""
expect_eq "slow services" "$(status d1 '[.services[] | select(all(.servers[]; .failure == "slow")) | .name] | join(" ")')" "dns shop"
expect_le queued_checks "$(on r1 ss -Hltn 'sport = :81' | awk '{ print $2 }')" 3
rm "$SCRATCH/slow"
POLL=1 expect "the servers recover" wait_until 10 is_healthy
end serial-r1 serial-r2 serial-r3
