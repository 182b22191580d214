#!/bin/bash
# On Debian 11's Linux 5.10, every forwarding method serves IPv4 and IPv6, and lease and VRRP groups
# fail over. The cluster is healthy, and the feature that this kernel lacks is advice, given once.
# lab: --emulate bullseye/amd64 --time real --real-servers 1 --cluster none --timeout 2400 -- the machine is emulated
. "$(dirname "$0")/../../lib.sh"
POLL=0.5

expect_eq kernel "$(uname -r | cut -d . -f 1,2)" 5.10
for host in $HOSTS; do add_v6_address "$host"; done

group() { printf '[[vip]]\nname = "%s"\ninterface = "eth0"\naddresses = [%s]\n%b\n' "$@"; } # NAME ADDRESSES LINES
# service NAME LINES: a service on the group NAME, with r1 as its server in both families.
service() {
  printf '[[service]]\nname = "%s"\nvip = "%s"\nport = 80\ncheck = { type = "tcp", interval = "2s" }\n%b\n' "$1" "$1" "$2"
  printf '[[service.server]]\nname = "%s"\naddress = "%s"\nnode = "r1"\n' v4 10.0.0.21 v6 2001:db8::21
}
pair() { echo "\"10.0.0.$1\", \"2001:db8::$1\""; }
groups() {
  group dr "$(pair 100)"
  group nat "$(pair 101)"
  group ipip "$(pair 102)"
  group gre "$(pair 103)"
  group gue "$(pair 104)"
  group vrrp '"10.0.0.105"' '[vip.vrrp]\nvrid = 51\npriorities = { d1 = 200, d2 = 100 }'
  group vrrp6 '"2001:db8::105"' '[vip.vrrp]\nvrid = 52\nlink_local = "fe80::52"\npriorities = { d1 = 200, d2 = 100 }'
}
urls() { local n && for n in "$@"; do printf 'http://%s/\n' "10.0.0.$n" "[2001:db8::$n]"; done; }
all_serve() { [ "$(on c curl -sg -m 0.5 "${URLS[@]}" | grep -c r1)" = ${#URLS[@]} ]; }
is_master() { [ "$(on "$1" ip -o addr show | grep -cE ' (10.0.0.105|2001:db8::105)/')" = 2 ]; }
# conditions HOST: prints every condition except the advice on voters.
conditions() { status "$1" '[.conditions[] | select(.code != "voters_are_real_servers") | "\(.code) \(.severity) \(.advice)"] | join("; ")'; }
has_conditions() { [ "$(conditions r1)" = "$1" ]; }
expect_conditions() { wait_until 20 has_conditions "$2" || show_output on r1 lvs-agent status; expect_eq "$1" "$(conditions r1)" "$2"; }
doctor() { on "$1" lvs-agent doctor --json | jq -r '[.findings[] | select(.topic == "kernel" or .topic == "modules") | "\(.severity) \(.fix != null)"] | join("; ")'; }

# All hosts share one slow CPU. Loading modules or adding voters beside the first leases would
# outlast them.
modprobe -a nf_tables nft_counter
group dr "$(pair 100)" >"$SCRATCH/cluster.toml"
form-cluster "$SCRATCH/cluster.toml" || give_up "the cluster does not form"
groups >"$SCRATCH/cluster.toml"
expect "the groups are applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/cluster.toml"
expect "d1 is the VRRP master" wait_until 10 is_master d1
expect_conditions "conditions without services" ''

{ service dr '' && service nat 'forward = "nat"'; } >>"$SCRATCH/cluster.toml"
mapfile -t URLS < <(urls 100 101)
expect "the services are applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/cluster.toml"
expect "direct routing and NAT serve both families" wait_until 30 all_serve
expect_conditions conditions 'handover_rules_missing info true'

start open on c probe tcp "$VIP:80" --connections 5 --every 100 --for 3
sleep 0.5
for to in d2 d1; do expect "a planned move to $to" show_output on d1 lvs-agent switchover dr --to $to --wait; done
collect open
expect_eq "connections that survive both moves" "$(value alive "$LINE")" 5
expect_eq "log lines of d1 and d2 about the handover rules" "$(grep -hc 'handover rules' "$LVS_LAB_LOG"/d[12].agent.log | xargs)" '1 1'

# Nothing but the agent loads the module fou, which GUE needs.
for tunnel in ipip gre gue; do service $tunnel "forward = \"tun\"\ntunnel = \"$tunnel\""; done >>"$SCRATCH/cluster.toml"
mapfile -t URLS < <(urls 100 101 102 103 104)
expect "the tunnels are applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/cluster.toml"
expect "every method serves both families" wait_until 30 all_serve
expect "no kernel has refused a step" not logged 'kernel state differs' d1 d2 r1
expect_conditions "conditions with tunnels" 'handover_rules_missing info true'
expect "health is OK" show_output on d1 lvs-agent health
expect_eq "doctor on a director, which lacks ip_vs_twos too" "$(doctor d1)" 'ok true; ok false'
expect_eq "doctor on a server" "$(doctor r1)" 'ok false'
expect_eq "why d1 has no fence" "$(status d1 .no_fence)" null

start four on c probe http "http://$VIP/" --every 20 --for 3
start six on c probe http "http://[2001:db8::100]/" --every 20 --for 3
sleep 1
power-off d1
for probe in four six; do collect $probe && expect_le "outage_ms.$probe" "$(value outage_ms "$LINE")" 500; done
expect "d2 holds the VIP" holds d2
expect "every method serves through d2" wait_until 10 all_serve
expect "d2 is the VRRP master" wait_until 10 is_master d2
for vip in 10.0.0.105 2001:db8::105; do expect "$vip answers" show_output on c ping -q -c 1 -W 2 $vip; done

# A scheduler that the kernel lacks would leave the service without a table.
sed '/^vip = "dr"/a scheduler = "twos"' "$SCRATCH/cluster.toml" >"$SCRATCH/twos.toml"
show_output on d2 lvs-agent plan "$SCRATCH/twos.toml"
expect "plan warns of ip_vs_twos" grep -q 'ip_vs_twos' "$SCRATCH/last-output"
