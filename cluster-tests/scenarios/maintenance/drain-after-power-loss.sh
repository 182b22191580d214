#!/bin/bash
# Connections whose end a dead director has not synced do not delay a drain. Idle ones that are still
# open do, and survive it behind a masquerading gateway too.
# lab: --packages /usr/bin/python3:python3
. "$(dirname "$0")/../../lib.sh"

ip netns add office && ip -n c link add lan type veth peer name eth0 netns office
ip -n c addr add 192.168.9.1/24 dev lan && ip -n c link set lan up
ip -n office addr add 192.168.9.2/24 dev eth0 && ip -n office link set eth0 up && ip -n office route add default via 192.168.9.1
on c sysctl -qw net.ipv4.ip_forward=1
on c nft 'table ip gateway { chain out { type nat hook postrouting priority srcnat; ip saddr 192.168.9.0/24 masquerade; }; }'

{ cat "$LVS_LAB_CLUSTER" && printf '[ipvs.sync]\nid = 1\n'; } >"$SCRATCH/cluster.toml"
show_output on d1 lvs-agent apply --wait "$SCRATCH/cluster.toml" && wait_until 20 serves || give_up "the cluster does not serve"
first=$(holder) && second=$(other "$first")
open_on() { on "$1" ipvsadm -Lnc | grep -c 'ESTABLISHED *10.0.0.10:'; }
has_open() { [ "$(open_on "$1")" = "$2" ]; }
drains() { show_output on "$second" lvs-agent drain r1 r2 r3 --yes --wait --timeout 6s; }

# It opens six connections. At SIGUSR1 it uses each once more, closes them, and prints how many worked.
cat >"$SCRATCH/client.py" <<'PY'
import signal, socket, sys, time
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
def echoes(client):
    try:
        return client.send(b"request\n") and client.recv(99) == b"request\n"
    except OSError:
        return False
clients = [socket.create_connection((sys.argv[1], 80), 5) for _ in range(6)]
for client in clients * 5:
    echoes(client)
    time.sleep(0.02)
signal.sigwait([signal.SIGUSR1])
print(f"alive={sum(map(echoes, clients))}")
PY
connect() { start "$1" ip netns exec "$2" /usr/bin/python3 -I -S "$SCRATCH/client.py" "$VIP"; }
close() { kill -USR1 "${PIDS[$1]}" && collect "$1"; }
connect idle office && connect ending c && connect ending-behind-nat office
wait_until 15 has_open "$second" 18 || give_up "the standby has $(open_on "$second") connections"

on "$second" nft 'table ip loss { chain in { type filter hook input priority 0; udp dport 8848 drop; }; }'
close ending && close ending-behind-nat
power-off "$first"
wait_until 10 holds "$second" && sleep 8
has_open "$second" 18 || give_up "the new holder has no stale entries"

drains
expect_eq "exit status of a drain with open connections" $? 11
expect_eq "connections that it waits for" "$(open_on "$second")" 6
sleep 12
close idle && expect_eq "idle connections that still work" "$(value alive "$LINE")" 6
expect "the drain ends once they close" drains
