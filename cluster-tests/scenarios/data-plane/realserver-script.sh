#!/bin/bash
# The scripts from `lvs-agent realserver-script` set up agentless real servers, are idempotent, and
# undo everything on stop.
. "$(dirname "$0")/../../lib.sh"

expect "the cluster serves at first" wait_until 20 serves
expect "r3 leaves the cluster" show_output on r3 lvs-agent leave --yes
# Prints the state that the scripts change.
machine() { on "$1" sh -c 'ip -o addr show dev lo; ip route; ip rule; cat /proc/sys/net/ipv4/conf/*/arp_* /proc/sys/net/ipv4/conf/*/rp_filter; cat /sys/class/net/tunl0/flags /sys/class/net/gre0/flags; ip fou show'; }
# Requesting a tunnel device loads its module, which creates a permanent one.
on r3 sh -c 'ip link add tunl0 type ipip; ip link add gre0 type gre' 2>/dev/null
before=$(machine r3)
# answers_arp ADDRESS: counts r3's ARP replies for ADDRESS.
answers_arp() {
  on c ip neigh flush dev eth0
  on c arping -c 2 -w 1 -I eth0 "$1" | grep -ci "$(on r3 cat /sys/class/net/eth0/address)"
}
# NAT responses to a host on the LAN would bypass the default route, so give the client an address
# outside it.
on c ip addr add 192.0.2.1/32 dev lo
for host in d1 d2; do on $host ip route add 192.0.2.1 via 10.0.0.10; done
for way in dr tun gre gue nat; do
  case $way in
  gre | gue) forward=tun tunnel=$way ;;
  *) forward=$way tunnel= ;;
  esac
  on d1 lvs-agent realserver-script --os linux --vip "$VIP" --forward $forward ${tunnel:+--tunnel $tunnel} >"$SCRATCH/$way"
  real() { on r3 sh "$SCRATCH/$way" "$1"; }
  {
    printf '[[vip]]\nname = "web"\naddresses = ["%s"]\ninterface = "eth0"\n' "$VIP"
    printf '[[service]]\nname = "http"\nvip = "web"\nport = 80\nscheduler = "rr"\nforward = "%s"\n' $forward
    [ -z "$tunnel" ] || printf 'tunnel = "%s"\n' $tunnel
    printf '[[service.server]]\nname = "r3"\naddress = "10.0.0.23"\nagentless = true\n'
  } >"$SCRATCH/$way.toml"
  expect "$way: the configuration is applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/$way.toml"
  expect "$way: status reports what is missing" not real status
  expect "$way: start" real start
  after=$(machine r3)
  expect "$way: start again" real start
  expect_eq "$way: what a second start changed" "$(diff <(echo "$after") <(machine r3))" ""
  expect "$way: status reports that all is in place" real status
  if [ $way = nat ]; then on c ip route add "$VIP/32" dev eth0 src 192.0.2.1; fi
  answers_by_r3() { [ "$(on c curl -sf -m 0.3 "http://$VIP/")" ]; }
  expect "$way: the client is answered" wait_until 5 answers_by_r3
  start probe on c probe http "http://$VIP/" --every 10 --for 1
  collect probe
  expect_eq "$way: failed requests" "$(value failed "$LINE")" 0
  if [ $way != nat ]; then
    # The real server must not answer ARP for the VIP.
    on r3 ping -c 1 -W 1 "$VIP" >/dev/null
    expect_eq "$way: answers of the real server to ARP" "$(answers_arp "$VIP")" 0
  fi
  expect "$way: stop" real stop
  expect "$way: stop again" real stop
  expect_eq "$way: leftovers after it" "$(diff <(echo "$before") <(machine r3))" ""
done

# Two scripts on one server, for two VIPs or for one VIP with two methods. Shared settings stay
# until the last script stops, and a tunnel that was already up stays up. The lab has no nft here,
# so a stub stores the table.
mkdir -p "$SCRATCH/bin"
cat >"$SCRATCH/bin/nft" <<TABLE
#!/bin/sh
case \$1 in
list) cat "$SCRATCH/table" 2>/dev/null ;;
delete) rm "$SCRATCH/table" ;;
*) echo "\$1" >"$SCRATCH/table" ;;
esac
TABLE
chmod +x "$SCRATCH/bin/nft"
script() { on r3 env PATH="$SCRATCH/bin:$PATH" sh "$SCRATCH/$1" "$2"; }
on d1 lvs-agent realserver-script --os linux --vip 10.0.0.101 >"$SCRATCH/dr-of-another"
on r3 ip link set tunl0 up
before=$(machine r3)
for second in dr-of-another tun; do
  address=$VIP
  [ $second = tun ] || address=10.0.0.101
  expect "dr and $second: dr starts" script dr start
  expect "dr and $second: $second starts" script $second start
  [ $second != tun ] || expect "the MSS is clamped for the tunnel" grep -q "saddr $VIP tcp flags syn tcp option maxseg size set 1400" "$SCRATCH/table"
  expect "dr and $second: dr stops" script dr stop
  expect "dr and $second: dr has stopped" not script dr status
  expect "dr and $second: dr stops again" script dr stop
  expect "dr and $second: all is in place for $second" script $second status
  expect_eq "dr and $second: answers to ARP for the address of $second" "$(answers_arp $address)" 0
  expect "dr and $second: $second stops" script $second stop
  expect_eq "dr and $second: leftovers after both" "$(diff <(echo "$before") <(machine r3))" ""
done
expect "the MSS clamp is removed" not test -e "$SCRATCH/table"
# Simulate a reboot.
on r3 rm -r /run/lvs-real
expect "stop where nothing was started" script dr stop
expect_eq "changes by that stop" "$(diff <(echo "$before") <(machine r3))" ""

# IPv6 NAT: test only the changes to the machine.
add_v6_address r3
routes_of_ipv6() { on r3 sh -c 'ip -6 route show default; cat /proc/sys/net/ipv6/conf/eth0/accept_redirects'; }
before=$(routes_of_ipv6)
on d1 lvs-agent realserver-script --os linux --vip 2001:db8::100 --forward nat >"$SCRATCH/six"
six() { on r3 sh "$SCRATCH/six" "$1"; }
expect "nat of IPv6: nothing is in place" not six status
expect "nat of IPv6: start, twice" twice six start
expect "nat of IPv6: status" six status
expect "nat of IPv6: stop, twice" twice six stop
expect_eq "nat of IPv6: leftovers after it" "$(diff <(echo "$before") <(routes_of_ipv6))" ""

# The FreeBSD script, with an ifconfig stub that records its arguments.
cat >"$SCRATCH/bin/ifconfig" <<RECORD
#!/bin/sh
if [ \$# = 1 ]; then cat "$SCRATCH/lo0" 2>/dev/null; exit 0; fi
echo "\$*" >>"$SCRATCH/ifconfig-calls"
case "\$*" in *-alias*) : >"$SCRATCH/lo0" ;; *) echo "	inet $VIP netmask 0xffffffff" >"$SCRATCH/lo0" ;; esac
RECORD
chmod +x "$SCRATCH/bin/ifconfig"
on d1 lvs-agent realserver-script --os freebsd --vip "$VIP" >"$SCRATCH/freebsd"
bsd() { PATH=$SCRATCH/bin:$PATH sh "$SCRATCH/freebsd" "$1"; }
expect "freebsd: nothing is in place" not bsd status
expect "freebsd: start, twice" twice bsd start
expect "freebsd: status" bsd status
expect "freebsd: stop, twice" twice bsd stop
expect_eq "freebsd: calls of ifconfig" "$(paste -sd ';' "$SCRATCH/ifconfig-calls")" "lo0 alias $VIP netmask 255.255.255.255 -arp;lo0 -alias $VIP"

# FreeBSD's default route for NAT, with a route(8) stub that stores one gateway.
echo 10.0.0.1 >"$SCRATCH/gateway"
cat >"$SCRATCH/bin/route" <<ROUTE
#!/bin/sh
case "\$*" in
*get*) sed 's/^/    gateway: /' "$SCRATCH/gateway" ;;
*delete*) : >"$SCRATCH/gateway" ;;
*) echo "\$5" >"$SCRATCH/gateway" ;;
esac
ROUTE
chmod +x "$SCRATCH/bin/route"
on d1 lvs-agent realserver-script --os freebsd --vip "$VIP" --forward nat >"$SCRATCH/freebsd"
expect "freebsd, nat: nothing is in place" not bsd status
expect "freebsd, nat: start, twice" twice bsd start
expect "freebsd, nat: status" bsd status
expect_eq "freebsd, nat: the default route" "$(cat "$SCRATCH/gateway")" "$VIP"
expect "freebsd, nat: stop, twice" twice bsd stop
expect_eq "freebsd, nat: the default route after it" "$(cat "$SCRATCH/gateway")" 10.0.0.1
expect "windows: there is a script" sh -c "ip netns exec d1 lvs-agent realserver-script --os windows --vip $VIP | grep -q WeakHostReceive"
