#!/bin/bash
# A former holder's socket hangs no client after a failback, although its agent was stopped in between.
# lab: --cluster none --real-servers 1 --packages /usr/bin/python3:python3
. "$(dirname "$0")/../../lib.sh"

for host in d1 d2; do start web-$host on $host web $host 7; done
printf '%s\n' '[[vip]]' 'name = "web"' 'interface = "eth0"' "addresses = [\"$VIP\"]" \
  'vrrp = { vrid = 51, interval = "100ms", priorities = { d1 = 100, d2 = 120 } }' >"$SCRATCH/cluster.toml"
form-cluster --hosts d1,d2 "$SCRATCH/cluster.toml" || give_up "no cluster"
wait_until 30 holds d2 || give_up "d2 is not active"

# The client always has the same port, as with NFS.
cat >"$SCRATCH/client.py" <<'PY'
import socket, struct, sys, time
while True:
    with socket.socket() as client:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        try:
            client.bind(("", 876))
            client.connect((sys.argv[1], 7))
            while client.send(b"request\n") and client.recv(99):
                print(int(time.time()), flush=True)
                time.sleep(0.2)
        except OSError:
            pass
    time.sleep(0.2)
PY
start replies on c /usr/bin/python3 -I -S "$SCRATCH/client.py" "$VIP"
is_served() { [ $((EPOCHSECONDS - $(tail -n 1 "$SCRATCH/replies"))) -le 1 ]; }
sleep 1 && stop-agent d2 && sleep 4
expect "it follows the VIP" is_served
start-agent d2
wait_until 30 holds d2 || give_up "the VIP does not return"
sleep 3
POLL=0.5 expect "it is served after the failback" wait_until 5 is_served
end replies

echo "== An agent's restart ends no idle connection"
start idle on c probe tcp "$VIP:7" --connections 3 --every 12000 --timeout 5000 --for 14
sleep 1 && show_output on d2 lvs-agent restart --force
collect idle
expect_eq "connections that are alive" "$(value alive "$LINE")" 3
