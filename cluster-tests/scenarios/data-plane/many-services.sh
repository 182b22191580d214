#!/bin/bash
# 1,000 services with ten servers each. Measures the idle CPU time of a director's worker and how
# soon manual edits are reverted. Restarting the agent under traffic changes nothing in the kernel.
# lab: --time real --cluster none --real-servers 1 --memory 2048 --timeout 300 -- it installs 10,000 servers
. "$(dirname "$0")/../../lib.sh"

SERVICES=1000 SERVERS=10
{
  vips_alone
  for ((n = 0; n < SERVICES; n++)); do
    printf '[[service]]\nname = "s%d"\nvip = "web"\nprotocol = "tcp"\nport = %d\nscheduler = "wlc"\nforward = "dr"\n' $n $((1000 + n))
    for ((m = 1; m <= SERVERS; m++)); do printf '[[service.server]]\nname = "m%d"\naddress = "10.0.1.%d"\nagentless = true\n' $m $m; done
  done
  printf '[[service]]\nname = "http"\nvip = "web"\nport = 80\n[[service.server]]\nname = "r1"\naddress = "10.0.0.21"\n'
} >"$SCRATCH/many.toml"
vips_alone >"$SCRATCH/none.toml"
form-cluster --hosts d1,d2,r1 "$SCRATCH/none.toml" || give_up "no cluster of two directors and a real server"
spent_ms() { local pid && pid=$(agent-pids "$1" | awk '$1 == "worker" { print $2 }') && awk '{ print ($14 + $15) * 10 }' "/proc/$pid/stat"; }
# spends HOST: prints CPU milliseconds per second, averaged over twenty seconds.
spends() {
  local begun=0 now=0 spent
  now_ms begun
  spent=$(spent_ms "$1")
  sleep 20
  spent=$(($(spent_ms "$1") - spent))
  now_ms now
  echo $((spent * 1000 / (now - begun)))
}
wait_until 10 held || give_up "the VIP is unheld"
director=$(holder)
sleep 5
without=$(spends "$director")
figure director_ms_per_s_none "$without"
on d1 lvs-agent apply "$SCRATCH/many.toml" >/dev/null || give_up "the services are not applied"
entries() { [ "$(on "$1" ipvsadm -Ln | grep -c '10\.0\.1\.')" = $((SERVICES * SERVERS)) ]; }
POLL=1 expect "both directors have all servers of all services" wait_until 60 both entries
# Skip the first polls after the change.
sleep 5
with=$(spends "$director")
figure director_ms_per_s_10k "$with"
# On a busy machine the guest's CPU time includes other load, so the bound is generous.
expect_le ms_per_s_of_ten_thousand_servers $((with - without)) 100

# List only one service: listing the whole table would dominate the measured time.
row() { on "$director" ipvsadm -Ln -t "$VIP:$1" 2>/dev/null | awk '{ print $1, $2, $3, $4 }' | sort; }
edit() { # NAME PORT ARGS of ipvsadm
  local before
  before=$(row "$2")
  [ "$(wc -l <<<"$before")" = $((SERVERS + 3)) ] || give_up "ipvsadm lists this of the service: $before"
  same() { [ "$(row "$port")" = "$before" ]; }
  port=$2
  on "$director" ipvsadm "${@:3}" || give_up "ipvsadm ${*:3}"
  expect "$1 manually is made" not same
  expect "$1 manually is restored" wait_until 30 same
  expect_le "$1_back_ms" "$WAITED" 15000
}
edit removal_of_a_server 1500 -d -t "$VIP:1500" -r 10.0.1.5
edit another_weight 1999 -e -t "$VIP:1999" -r 10.0.1.10 -g -w 9
edit removal_of_a_service 1000 -D -t "$VIP:1000"

# Kill the holder's worker twice, then restart its agent. The IPVS table must not change.
table() { on "$director" lvs-agent ipvs save | sort | md5sum; }
worker() { agent-pids "$director" | awk '$1 == "worker" { print $2 }'; }
changes() { grep -cE "updating the kernel|applied a small change to IPVS" "$LVS_LAB_LOG/$director.agent.log"; }
before=$(table) changed=$(changes)
start probe on c probe http "http://$VIP/" --every 20 --for 120
for _ in 1 2; do
  pid=$(worker)
  kill -9 "$pid"
  back() { [ "$(worker)" != "$pid" ] && on "$director" lvs-agent explain http/r1 >/dev/null 2>&1; }
  POLL=0.5 expect "the worker is back" wait_until 30 back
done
# Now restart the guard too, which moves the VIP to the other director.
stop-agent "$director" && start-agent "$director"
POLL=0.5 expect "the agent is back" wait_until 30 back
# Wait until it has polled the kernel a few times and has been ready for a while.
sleep 5
end probe
collect probe
expect_eq "failed requests" "$(value failed "$LINE")" 0
expect_eq "changes of the kernel" "$(changes)" "$changed"
expect_eq "the kernel's table" "$(table)" "$before"
