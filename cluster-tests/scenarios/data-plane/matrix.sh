#!/bin/bash
# Twelve concurrent connections are distributed as expected for every scheduler, persistence mode,
# threshold and flag. Covers TCP, UDP, SCTP and firewall marks, every forwarding method and tunnel
# type, and IPv4 and IPv6. Prints a table that also shows what this kernel lacks.
# lab: --rarely --timeout 1200 -- more than a thousand services get twelve connections each
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/spread.sh"

WAYS=(dr nat ipip gre gre-full gue gue-full gue-remote) PROTOCOLS=(tcp udp sctp mark)
# Besides the schedulers: persistence by client, by network and by call, thresholds, and the flags
# of sh and mh.
KINDS=("${SCHEDULERS[@]}" client net call limit sh-port mh-port)
declare -A VIPS=([4]=$VIP [6]=$V6) NETWORKS=([4]=10.0.0. [6]=2001:db8::)
for host in c d1 d2 r1 r2 r3; do add_v6_address $host; done
# A second client.
on c ip addr add 10.0.0.5/24 dev eth0
claim_v6 c 2001:db8::5/64

# tries NAME CMD…: detects a kernel feature by trying it on the client, which runs no agent.
declare -A LACKS=()
tries() { "${@:2}" 2>"$SCRATCH/refused" || { LACKS[$1]=yes && echo "not in this kernel: $1 ($(head -n 1 "$SCRATCH/refused"))"; }; }
service_with() { on c ipvsadm -A -u 10.0.0.10:9 "$@" && on c ipvsadm -D -u 10.0.0.10:9; }
sctp_socket() { on c perl -MSocket -e 'socket(my $socket, AF_INET, SOCK_STREAM, 132) or die "$!\n"'; }
marking() {
  on c tc qdisc add dev eth0 clsact &&
    on c tc filter add dev eth0 ingress protocol ip pref 14 flower ip_proto tcp dst_port 9 action skbedit mark 9 &&
    on c tc qdisc del dev eth0 clsact
}
tunnel() { on c ip link add try type "$2" local "${NETWORKS[$1]}10" remote "${NETWORKS[$1]}21" && on c ip link del try; } # FAMILY DEVICE
gue_port() { on c ip "-$1" fou add port 6080 gue && on c ip "-$1" fou del port 6080; }                                    # FAMILY
for scheduler in "${SCHEDULERS[@]}"; do tries "$scheduler" service_with -s "$scheduler"; done
LACKS[sh-port]=${LACKS[sh]:-} LACKS[mh-port]=${LACKS[mh]:-}
tries call service_with -s rr -p 60 --pe sip
tries sctp sctp_socket
tries mark marking
tries ipip-4 tunnel 4 ipip
tries ipip-6 tunnel 6 ip6tnl
tries gre-4 tunnel 4 gre
tries gre-6 tunnel 6 ip6gre
modprobe -q fou
for family in 4 6; do
  tries gue-$family gue_port $family
  LACKS[gue-$family]=${LACKS[gue-$family]:-}${LACKS[ipip-$family]:-}
done

# is_there WAY FAMILY PROTOCOL KIND: the kernel supports it. makes_sense PROTOCOL KIND: SIP
# persistence applies only to UDP.
is_there() { [ -z "${LACKS[${1%-*}-$2]:-}${LACKS[$3]:-}${LACKS[$4]:-}" ]; }
makes_sense() { [ "$2" != call ] || [ "$1" = udp ]; }
# each COMMAND…: runs COMMAND with the method, family, protocol, kind and port of each service of
# $way. Each method has its own ports, because IPVS keeps connections for minutes.
each() {
  local family protocol kind port=$FIRST_PORT
  for family in 4 6; do
    for protocol in "${PROTOCOLS[@]}"; do
      for kind in "${KINDS[@]}"; do
        port=$((port + 1))
        if makes_sense "$protocol" "$kind" && is_there "$way" $family "$protocol" "$kind"; then
          "$@" "$way" $family "$protocol" "$kind" $port
        fi
      done
    done
  done
}

written() { # WAY FAMILY PROTOCOL KIND PORT
  local n scheduler=$4 weight
  case $4 in
  client | net | call | limit) scheduler=rr ;;
  *-port) scheduler=${4%-port} ;;
  esac
  service "$1-$2-$3-$4" "${VIPS[$2]}" "$scheduler"
  if [ "$3" = mark ]; then printf 'mark = %d\n' "$5"; else printf 'protocol = "%s"\nport = %d\n' "$3" "$5"; fi
  case $1 in
  dr | nat) printf 'forward = "%s"\n' "$1" ;;
  *-*) printf 'forward = "tun"\ntunnel = "%s"\ntunnel_checksum = "%s"\n' "${1%-*}" "${1#*-}" ;;
  *) printf 'forward = "tun"\ntunnel = "%s"\n' "$1" ;;
  esac
  case $4 in
  client) echo 'persistence = { timeout = "60s" }' ;;
  net) echo 'persistence = { timeout = "60s", ipv4_prefix = 28, ipv6_prefix = 120 }' ;;
  call) echo 'persistence = { timeout = "60s", engine = "sip" }' ;;
  *-port) printf 'scheduler_flags = ["%s-port", "%s-fallback"]\n' "$scheduler" "$scheduler" ;;
  esac
  for n in 1 2 3; do
    case $4 in
    # High weights, so that twelve connections overload no server.
    lblc | lblcr) weight=$((100 * n)) ;;
    *-port) weight=1 ;;
    *) weight=$((2 * n)) ;;
    esac
    printf '[[service.server]]\nname = "r%d"\naddress = "%s2%d"\nweight = %d\n' $n "${NETWORKS[$2]}" $n $weight
    [ "$2" = 4 ] || printf 'node = "r%d"\n' $n
    case $4-$n in limit-[12] | *-port-[12]) echo 'upper_threshold = 2' ;; esac
  done
}
place() { # SERVER WAY FAMILY PROTOCOL KIND PORT
  if [ "$2" = nat ]; then echo "$4,${NETWORKS[$3]}2${1#r},$6"; else echo "$4,${VIPS[$3]},$6"; fi
}
# Marks packets with their destination port number.
marks() { # WAY FAMILY PROTOCOL KIND PORT
  local protocol=ip
  [ "$3" = mark ] || return 0
  [ "$2" = 4 ] || protocol=ipv6
  echo "filter add dev eth0 ingress protocol $protocol pref $((10 + $2)) flower ip_proto tcp dst_port $5 action skbedit mark $5"
}
question() { # WAY FAMILY PROTOCOL KIND PORT
  local clients=${NETWORKS[$2]}10
  case $4 in client | net) clients+=" ${NETWORKS[$2]}5" ;; esac
  echo "$1-$2-$3-$4 $3 ${VIPS[$2]} $5 $clients"
}

# is_right KIND PROTOCOL A/B/C
is_right() {
  local a b c
  case $1 in
  # Two clients, or two SIP calls of one client, with six connections each.
  client | call) [[ $3 =~ ^(6/6/0|6/0/6|0/6/6)$ ]] ;;
  net) is_expected_spread sh "$3" ;;
  limit) [ "$3" = 2/2/8 ] ;;
  # Hashed by client port, with fallback when a server is at its threshold.
  *-port) IFS=/ read -r a b c <<<"$3" && [ $((a + b + c)) = 12 ] && [ "$a" -le 2 ] && [ "$b" -le 2 ] && [ "$c" -lt 12 ] ;;
  *) is_expected_open_spread "$1" "$2" "$3" ;;
  esac
}
# Applies the services of $way, connects to each and collects the results.
declare -A GOT=()
ready() {
  [ "$(status d1 "(.cluster.revision as \$new | all(.nodes[]; .revision == \$new)) and
    all(.services[]; (.name | startswith(\"$way-\")) and all(.servers[]; .state == \"in\"))")" = true ]
}
ask_all() {
  local server director name got
  {
    printf '[[vip]]\nname = "web"\naddresses = ["%s", "%s"]\ninterface = "eth0"\n' "$VIP" $V6
    each written
  } >"$SCRATCH/$way.toml"
  grep -q '^\[\[service\]\]' "$SCRATCH/$way.toml" || return 0
  on d1 lvs-agent apply --prune "$SCRATCH/$way.toml" >"$SCRATCH/applied" 2>&1 || { cat "$SCRATCH/applied" && give_up "$way: the services are not applied"; }
  POLL=0.25 expect "$way: every server of each service is in" wait_until 40 ready
  for server in r1 r2 r3; do
    # shellcheck disable=SC2046
    start answer-$server on $server perl "$SCRATCH/answer.pl" $server $(each place $server)
  done
  each marks >"$SCRATCH/marks"
  for director in d1 d2; do on $director tc -batch "$SCRATCH/marks"; done
  sleep 0.5
  each question | asks >"$SCRATCH/answers"
  while read -r name got; do GOT[$name]=$got; done <"$SCRATCH/answers"
  expect "$way: the servers answered until the end" end answer-r1 answer-r2 answer-r3
}

cell() { printf '%-*s' $((${#1} > 5 ? ${#1} + 1 : 6)) "$2"; } # KIND TEXT
WRONG="" ABSENT=0
row() { # FAMILY PROTOCOL
  local kind got
  printf '%-10s IPv%s %-6s' "$way" "$1" "$2"
  for kind in "${KINDS[@]}"; do
    got=${GOT[$way-$1-$2-$kind]:-nothing}
    if ! makes_sense "$2" "$kind"; then
      cell "$kind" ""
    elif ! is_there "$way" "$1" "$2" "$kind"; then
      cell "$kind" - && ABSENT=$((ABSENT + 1))
    elif is_right "$kind" "$2" "$got"; then
      cell "$kind" ok
    else
      cell "$kind" WRONG && WRONG+=" $way-$1-$2-$kind:$got"
    fi
  done
  echo
}

[ "${LACKS[mark]:-}" ] || for director in d1 d2; do on $director tc qdisc add dev eth0 clsact; done
expect "the cluster serves at first" wait_until 20 serves
FIRST_PORT=10000
{
  printf '%-22s' "-: not in this kernel"
  for kind in "${KINDS[@]}"; do cell "$kind" "$kind"; done
  echo
} >"$SCRATCH/table"
for way in "${WAYS[@]}"; do
  ask_all
  for family in 4 6; do
    for protocol in "${PROTOCOLS[@]}"; do row $family "$protocol" >>"$SCRATCH/table"; done
  done
  FIRST_PORT=$((FIRST_PORT + 200))
done
cat "$SCRATCH/table"
figure not_in_this_kernel $ABSENT
expect_ge services "${#GOT[@]}" 600
expect_eq "services with an unexpected distribution" "$WRONG" ""
