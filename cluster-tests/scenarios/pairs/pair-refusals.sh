#!/bin/bash
# In a pair with named ports, the crash of the active node's or the standby's proxy fails no new
# connection. After the crash of the last one, clients are refused at once.
# lab: --ci --cluster none --real-servers 1
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/pair.sh"

declare -A PROXY=()
start_proxy() {
  on "$1" web "$1" 80 443 8080 >/dev/null 2>&1 &
  PROXY[$1]=$!
  disown
}
for host in d1 d2; do
  start_proxy $host
  on $host sed -i 's/^roles = .*/roles = ["director", "real-server"]/' /etc/lvs-agent/agent.toml
done
form_pair < <(ports_file)

crash_proxy() { kill -9 "${PROXY[$1]}" && sleep 0.001; }

# The guide's scheduler sends all clients to d1's proxy.
for active in d1 d2; do
  holds $active || show_output on d1 lvs-agent switchover web --to $active --wait || give_up "$active does not take the VIP"
  for port in 80 443; do start $port on c probe http "http://$VIP:$port/" --every 4 --for 0.4 --timeout 2500; done
  sleep 0.102
  crash_proxy d1
  for port in 80 443; do
    collect $port
    expect_eq "$active is active, port $port: failed requests" "$(value failed "$LINE")" 0
    expect_ge "$active.$port.served_by_d2" "$(requests d2 "$LINE")" 70
  done
  start_proxy d1
  pair_is_whole
done

crash_proxy d1
sleep 1
expect "the last proxy serves" serves_client
crash_proxy d2
on c curl -s -m 0.1 -o /dev/null "http://$VIP/"
expect_eq "curl's exit code after its crash" $? 7
