#!/bin/bash
# At boot a real server has its VIP, with ARP suppressed, before the services that follow the network.
# lab: --ci
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/systemd.sh"

expect "the cluster serves" wait_until 20 serves
show_output on r1 lvs-agent withdraw
expect "the shutdown has removed the VIP" wait_until 5 not vip_on_lo r1
expect "systemd runs" boot r1
on r1 sysctl -qw net.ipv4.conf.{all,lo}.arp_ignore=0
unit_file() { inside r1 tee "/run/systemd/system/$1" >/dev/null; }
sed 's|/usr/sbin/lvs-agent|/run/lvs/lvs-agent|; s/^\[Unit\]/&\nDefaultDependencies=no/' "${unit%.service}-addresses.service" | unit_file lvs-agent-addresses.service
printf '[Unit]\nDefaultDependencies=no\n' | unit_file network.target
unit_file site.service <<UNIT
[Unit]
DefaultDependencies=no
After=network.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/usr/bin/perl -MIO::Socket::INET -e 'IO::Socket::INET->new(LocalAddr => "$VIP:8080", Listen => 1) or die'
ExecStart=/bin/grep -qx 1 /proc/sys/net/ipv4/conf/all/arp_ignore
UNIT
printf '[Unit]\nDefaultDependencies=no\nWants=network.target lvs-agent.service site.service\n' | unit_file booted.target
inside r1 systemctl daemon-reload
expect "the program cannot start alone" not inside r1 systemctl -q start site
inside r1 systemctl start booted.target
expect "at boot it binds the VIP" wait_until 10 inside r1 systemctl -q is-active site
expect "the agent starts" wait_until 30 active r1
expect "r1 serves again" wait_until 20 both sends_to_all
inside r1 systemctl stop lvs-agent
