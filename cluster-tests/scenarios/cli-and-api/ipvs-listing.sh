#!/bin/bash
# `lvs-agent ipvs` and ipvsadm print the same table and counters, and zero the same counters.
# `--all` sums the directors' counters. A saved table that is converted to a cluster file and
# applied is unchanged.
. "$(dirname "$0")/../../lib.sh"

RULES="$SCRATCH/rules"
cat >"$RULES" <<'TABLE'
-A -t 10.0.0.101:0 -s rr -p 60
-a -t 10.0.0.101:0 -r 10.0.0.22:0 -g -w 1
-A -t 10.0.0.101:80 -s wlc
-a -t 10.0.0.101:80 -r 10.0.0.21:80 -g -w 1
-a -t 10.0.0.101:80 -r 10.0.0.22:80 -g -w 0
-A -t 10.0.0.101:443 -s sh -p 600 -M 255.255.0.0 -b sh-fallback,sh-port
-a -t 10.0.0.101:443 -r 10.0.0.21:8443 -m -w 3
-A -t 10.0.0.101:444 -s mh -b mh-fallback,mh-port
-A -t 10.0.0.102:445 -s rr -b flag-1
-A -u 10.0.0.101:53 -s rr -o
-a -u 10.0.0.101:53 -r 10.0.0.21:53 -i -w 1 --tun-type ipip
-a -u 10.0.0.101:53 -r 10.0.0.22:53 -i -w 1 --tun-type gue --tun-port 6080 --tun-nocsum
-a -u 10.0.0.101:53 -r 10.0.0.23:53 -i -w 1 --tun-type gue --tun-port 6081 --tun-csum
-a -u 10.0.0.101:53 -r 10.0.0.24:53 -i -w 1 --tun-type gre --tun-csum
-A -u 10.0.0.101:5060 -s rr -p 60 --pe sip -o
-A --sctp-service 10.0.0.101:9000 -s lc
-A -f 8 -s rr
-a -f 8 -r 10.0.0.21:0 -g -w 1
TABLE
has_table() { on "$1" ipvsadm -Sn | diff "$RULES" - >&2; }

# Counters of both directors are summed and zeroed. The kernel updates them every two seconds.
conns() { on d1 lvs-agent ipvs list -n --stats --exact -t "$VIP:80" "$@" | awk '$1 == "TCP" { print $3 }'; }
counts() { [ "$(conns "${@:2}")" = "$1" ]; } # COUNT OPTION…
shown() { on d1 lvs-agent ipvs list -n --conn --all "$@" | grep -c "$(address c):.*$VIP:80 "; }
requests_pass() { local _ && for _ in $(seq "$1"); do on c curl -s -m 2 "http://$VIP/" >/dev/null || return 1; done; }
first=$(holder)
second=$(other "$first")
sed 's/^scheduler = .*/&\nvip_probe = false/' "$LVS_LAB_CLUSTER" >"$SCRATCH/unprobed.toml"
show_output on d1 lvs-agent apply --prune "$SCRATCH/unprobed.toml" || give_up "VIP probes would be counted too"
sleep 3
expect "counters are zeroed on all directors" show_output on d1 lvs-agent ipvs zero --all
expect "three requests are answered" requests_pass 3
expect "the VIP moves" show_output on d1 lvs-agent switchover web --to "$second"
expect "two more are answered" requests_pass 2
expect "$first has counted three connections" wait_until 10 counts 3 --node "$first"
expect "$second has counted two" wait_until 10 counts 2 --node "$second"
expect "both together have counted five" counts 5 --all
# The switchover has copied the first three connections to the second director.
expect_eq "connections to the service that are shown" "$(shown -t "$VIP:80")" 8
expect_eq "connections by another protocol that are shown" "$(shown -u "$VIP:80")" 0
expect "the service's counters are zeroed" show_output on d1 lvs-agent ipvs zero -t "$VIP:80" --all
expect "both have counted nothing since" counts 0 --all
refused "a real server that zeroes a director's" "only directors" on r1 lvs-agent ipvs zero --node d1
refused "a service that is not there" "no such service" on d1 lvs-agent ipvs zero -t "$VIP:81" --all

# Take d2 out of the cluster, so that the agent leaves its table alone.
show_output on d2 lvs-agent leave --yes || give_up "d2 does not leave"
on d2 ipvsadm -R <"$RULES"
on d2 ipvsadm -A -t '[2001:db8::100]:80' -s wrr -p 300 -M 64
on d2 ipvsadm -a -t '[2001:db8::100]:80' -r '[2001:db8::21]:80' -g
on d2 ipvsadm -A -f 9 -6 -s rr -p 300 -M 64
on d2 ip addr add 10.0.0.101/32 dev eth0
on c curl -s -m 0.3 http://10.0.0.101/ >/dev/null
on d2 ipvsadm --start-daemon master --mcast-interface eth0 --syncid 7
on d2 ipvsadm --start-daemon backup --mcast-interface eth0 --syncid 8 --sync-maxlen 1400 --mcast-group 224.0.0.82 --mcast-port 8849 --mcast-ttl 2
same() { # NAME IPVSADM-OPTIONS OPTIONS
  on d2 sh -c "ipvsadm $2" >"$SCRATCH/theirs" && on d2 sh -c "lvs-agent ipvs $3" >"$SCRATCH/ours" && [ -s "$SCRATCH/ours" ] &&
    diff "$SCRATCH/theirs" "$SCRATCH/ours" >&2
}
for options in "" --stats --rate "--stats --exact" --thresholds --persistent-conn --tun-info --timeout --daemon --connection "--connection --persistent-conn"; do
  expect "ipvs list -n $options is ipvsadm -L -n $options" same list "-L -n $options" "list -n $options"
done
for options in "-t 10.0.0.101:80" "-t 10.0.0.101:80 --stats" "-u 10.0.0.101:53 --tun-info" "-f 8"; do
  expect "ipvs list -n $options is ipvsadm -L -n $options" same list "-L -n $options" "list -n $options"
done
expect "port names match" same names "-L" "list"
expect "ipvs save is ipvsadm -S -n" same save "-S -n" "save"

# No server answers for this VIP, but the director counts each attempt as a connection.
attempts() { on c sh -c "for _ in \$(seq $2); do curl -s -m 0.05 http://10.0.0.101:$1/; done; true"; } # PORT COUNT
counted() { on d2 ipvsadm -L -n --stats --exact -t "10.0.0.101:$1" | awk '$1 == "TCP" { print $3 }'; }
are_counted() { [ "$(counted 80) $(counted 443)" = "$1 $2" ]; }
sleep 3
expect "all counters are zeroed" show_output on d2 lvs-agent ipvs zero
attempts 80 40
attempts 443 2
expect "connections to two services are counted" wait_until 10 are_counted 40 2
per_s=$(on d2 lvs-agent ipvs list --rate -n -t 10.0.0.101:80 | awk '$1 == "TCP" { print $3 }')
expect_ge "connections a second, as the kernel estimates them" "$per_s" 1
expect "ipvsadm shows the same rates" same rates "-L -n --rate" "list -n --rate"
expect "those of one service are zeroed" show_output on d2 lvs-agent ipvs zero -t 10.0.0.101:80
expect "the other's are not" are_counted 0 2
on d2 sysctl -qw net.ipv4.vs.run_estimation=0 || give_up "estimation cannot be switched off"
attempts 443 2
sleep 3
expect "the table is listed where the kernel no longer updates its counters" show_output on d2 lvs-agent ipvs list --stats -n
expect "with a warning" grep -q "IPVS is not updating its counters" "$SCRATCH/last-output"
expect "the counters have indeed stopped" are_counted 0 2

# Convert the table to a cluster file and apply it.
on d2 ip addr del 10.0.0.101/32 dev eth0
restored() { on d1 lvs-agent ipvs restore - <"$RULES" >"$SCRATCH/cluster.toml"; }
expect "a saved table becomes a cluster file" restored
expect "the file is applied" show_output on d1 lvs-agent apply --prune "$SCRATCH/cluster.toml"
expect "and gives the director the same table" wait_until 10 has_table d1
again() { on d1 lvs-agent ipvs save | diff "$RULES" - >&2; }
expect "ipvs save prints the same table" again
