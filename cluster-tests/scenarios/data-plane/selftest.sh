#!/bin/bash
# The kernel's IPVS selftest (tools/testing/selftests/net/netfilter/ipvs.sh) with `lvs-agent apply`
# in place of ipvsadm: a client sends 32 bytes by direct routing, NAT and tunnel.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"

# The selftest's topology: client, director and real server share one network, and the director
# forwards over a second one to the server. The VIP is in neither, and the client routes it through
# the director. The agents use the second network.
TEST_VIP=207.175.44.110 DIRECTOR=172.16.0.1 SERVER=172.16.0.2 WAY_BACK=172.16.0.100 PORT=8080
ip link add eth1 netns d1 type veth peer name eth1 netns r1 || give_up "no link between director and real server"
ip -n d1 link set eth1 up && ip -n d1 addr add $DIRECTOR/24 dev eth1
ip -n r1 link set eth1 up && ip -n r1 addr add $SERVER/24 dev eth1
ip -n c route add $TEST_VIP via "$(address d1)" dev eth0
on d1 sed -i "s/^address = .*/address = \"$DIRECTOR\"/" /etc/lvs-agent/agent.toml
on r1 sed -i "s/^address = .*/address = \"$SERVER\"/" /etc/lvs-agent/agent.toml
start-agent d1 r1
for host in d1 r1; do wait_until 10 answers $host || give_up "the agent of $host does not answer"; done
show_output on d1 lvs-agent init || give_up "no cluster"
stagger r1
show_output on r1 lvs-agent join $DIRECTOR --token "$(token d1)" || give_up "r1 does not join"
start web on r1 web r1 $PORT

head -c 32 /dev/urandom >"$SCRATCH/sent"
# True if the bytes are echoed unchanged.
arrives() { on c timeout 2 bash -c 'exec 3<>"/dev/tcp/$1/$2" && cat "$3" >&3 && head -c 32 <&3 | cmp -s - "$3"' - $TEST_VIP $PORT "$SCRATCH/sent" 2>/dev/null; }
forwards() { [ "$(on d1 ipvsadm -Ln | awk -v server=$SERVER:$PORT '$1 == "->" && $2 == server && $4 > 0 { print $3 }')" = "$1" ]; }
PASSED=0
# by NAME METHOD [ADDRESS]: tests the forwarding method NAME, which ipvsadm calls METHOD. ADDRESS is
# an extra address for the VIP group.
by() {
  {
    printf '[[vip]]\nname = "test"\ninterface = "eth0"\naddresses = ["%s"%s]\n' $TEST_VIP "${3:+, \"$3\"}"
    printf '[[service]]\nname = "test"\nvip = "test"\naddresses = ["%s"]\nport = %d\nscheduler = "rr"\nforward = "%s"\n' $TEST_VIP $PORT "$1"
    printf '[[service.server]]\nname = "r1"\naddress = "%s"\n' $SERVER
  } >"$SCRATCH/$1.toml"
  expect "$1 is applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/$1.toml"
  expect "$1: the kernel forwards to the server like that" wait_until 15 forwards "$2"
  expect "$1: what the client sends arrives" wait_until 5 arrives
  arrives && PASSED=$((PASSED + 1))
  figure "ip_forward_$1" "$(on d1 sysctl -n net.ipv4.ip_forward)"
}
by dr Route
# In the selftest, the server reaches the client only through the director.
ip -n r1 link set eth0 down
by nat Masq "$WAY_BACK dev eth1"
ip -n r1 link set eth0 up
by tun Tunnel
expect_eq "cases that pass" "$PASSED of 3" "3 of 3"
end web
