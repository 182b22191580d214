#!/bin/bash
# configure sizes the IPVS connection table unless an administrator has, and status warns of an
# overloaded table and of a nearly full conntrack table.
# lab: --alone --both-kernels --packages nft:nftables
. "$(dirname "$0")/../../lib.sh"

FILE=/etc/modprobe.d/00-lvs-agent.conf
# configure HOST ROLE [OPTION…]
configure() { show_output on "$1" lvs-agent configure --force --node "$1" --address "$(address "$1")" --roles "$2" "${@:3}"; }
condition() { status d1 ".conditions[]? | select(.code == \"$1\" and .node == \"$active\") | \"\(.severity): \(.message): \(.fix)\""; }
warns() { condition "$1" | grep -E "^warning: .*$2"; }
is_clear() { [ "$(status d1 "[.conditions[] | select(.code == \"$1\")] | length")" = 0 ]; }

expect "the cluster serves" wait_until 20 serves
active=$(holder)
sed 's/"tcp"/"udp"/' "$LVS_LAB_CLUSTER" >"$SCRATCH/udp.toml"
on d1 lvs-agent apply --prune "$SCRATCH/udp.toml" >/dev/null || give_up "the configuration is not applied"
has_udp() { on "$active" ipvsadm -Sn | grep -q -- '^-a -u'; }
wait_until 10 has_udp && on c ping -c 1 "$VIP" >/dev/null || give_up "no UDP service"
flows() { on c probe flows "$VIP:80" --flows "$1" --rounds 0 >/dev/null; }

on "$active" nft -f - <<<'table ip firewall { chain input { type filter hook input priority 0; ct state new accept; }; }'
flows 10000
sleep 6
expect "10,000 connections are no overload" is_clear ipvs_table_overloaded
flows 20000
POLL=1 expect "20,000 in 4096 buckets are" wait_until 10 warns ipvs_table_overloaded 'ip_vs.conn_tab_bits=19. to the kernel command line'
expect "conntrack has room" is_clear conntrack_nearly_full

# The lab's hosts share the limit.
on c probe flows "$(address "$active"):9" --flows 2000 --rounds 0 >/dev/null
entries=$(on "$active" cat /proc/sys/net/netfilter/nf_conntrack_count)
sysctl -qw net.netfilter.nf_conntrack_max=$((entries * 11 / 10))
expect "$entries entries nearly fill it" wait_until 10 warns conntrack_nearly_full 'nf_conntrack_max='
sysctl -qw net.netfilter.nf_conntrack_max=$((entries * 4))
expect "a higher limit clears the warning" wait_until 10 is_clear conntrack_nearly_full

mkdir -p /etc/modprobe.d && rm -f $FILE
configure r3 real-server && configure d2 director --dry-run && configure d2 director --no-service
expect "a real server, --dry-run and --no-service write no size" not test -e $FILE
echo 'options ip_vs conn_tab_bits=14' >/etc/modprobe.d/site.conf
configure d2 director
expect "an administrator's setting is kept" not test -e $FILE
rm /etc/modprobe.d/site.conf
configure d2 director
expect_eq "the setting for 1 GB" "$(grep -v '^#' $FILE)" "options ip_vs conn_tab_bits=19"
expect "IPVS is built in, so configure names the boot parameter" grep -q 'ip_vs.conn_tab_bits=19' "$SCRATCH/last-output"
sed -i 's/=19/=16/' $FILE
configure d2 director
expect "an edited file stays" grep -q '=16$' $FILE
