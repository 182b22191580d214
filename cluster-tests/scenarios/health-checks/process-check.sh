#!/bin/bash
# A process check, watched by the agent on each real server. When the process exits, the server
# leaves both kernels at once and stays down across an agent restart. A new process brings it back.
. "$(dirname "$0")/../../lib.sh"

# Each host has its own /run/lvs-agent.
PIDFILE=/run/lvs-agent/shop.pid
begins() { on "$1" sh -c "setsid sleep 100000 >/dev/null 2>&1 </dev/null & echo \$! >$PIDFILE"; }
number() { on "$1" cat $PIDFILE; }
verdict_on() { status d1 ".services[0].servers[] | select(.name == \"$1\") | .verdict"; }
is_judged() { [ "$(verdict_on "$1")" = "$2" ]; }
explain_shows() { on d1 lvs-agent explain "$1" | grep -q -- "$2"; }
# rules CHECK: prints a cluster file with this check.
rules() {
  printf '[[vip]]\nname = "web"\naddresses = ["%s"]\ninterface = "eth0"\n' "$VIP"
  printf '[[service]]\nname = "http"\nvip = "web"\nport = 80\nscheduler = "rr"\n[service.check]\ntype = "process"\n%s\n' "$1"
  for n in 1 2 3; do printf '[[service.server]]\nname = "r%d"\naddress = "10.0.0.2%d"\n' $n $n; done
}

expect "the cluster serves" wait_until 20 serves
for n in 1 2 3; do begins r$n; done
rules "pidfile = \"$PIDFILE\"" >"$SCRATCH/process.toml"
expect "the configuration is applied" show_output on d1 lvs-agent apply "$SCRATCH/process.toml"
expect "explain names the process" wait_until 5 explain_shows r1 "r1 (its own agent): up .*the process of $PIDFILE is running"
expect "all servers are in rotation" wait_until 10 serves

# Kill the process at a different point of the check interval each time.
worst=0
for victim in r1 r2 r3; do
  sleep "0.$((RANDOM % 9))37"
  process=$(number $victim)
  now_ms begun
  kill -9 "$process"
  expect "$victim is out of both kernels" wait-pool $victim d1 d2 --out --within 5
  now_ms now
  figure "isolated_ms.$victim" $((now - begun))
  if [ $((now - begun)) -gt $worst ]; then worst=$((now - begun)); fi
  expect "$victim: reason is reported" wait_until 5 explain_shows $victim "process $process from $PIDFILE has exited"
  if [ $victim = r1 ]; then
    sleep 12
    expect "r1 stays down while the process is missing" is_judged r1 down
    stop-agent r1
    sleep 3
    expect "stopping the agent does not clear the verdict" is_judged r1 down
    start-agent r1
    expect "a restarted agent reports it down again" wait_until 10 explain_shows r1 "r1 (its own agent): down"
    expect "and r1 is still down" is_judged r1 down
  fi
  begins $victim
  expect "$victim is back with its process" wait_until 20 both sends_to $victim
  expect_le "ms until $victim is back" "$WAITED" 2000
done
expect_le isolated_ms.max $worst 100

# After a reload the old process lives on, and the file names one that has crashed.
on r3 sh -c "echo 99999 >$PIDFILE"
expect "the check follows the file" wait_until 3 not sends_to d1 r3

# Lookup by name, and an invalid configuration.
rules 'name = "web"' >"$SCRATCH/name.toml"
expect "a name is applied" show_output on d1 lvs-agent apply "$SCRATCH/name.toml"
expect "a process is found by its name" wait_until 5 explain_shows r2 "r2 (its own agent): up .*web is running"
rules 'name = "nobody"' >"$SCRATCH/nobody.toml"
show_output on d1 lvs-agent apply "$SCRATCH/nobody.toml"
expect "a missing process marks the server down" wait_until 5 is_judged r2 down
expect "explain gives the reason" wait_until 5 explain_shows r2 "no process named nobody"

# A program that an ordinary account has started.
cp /bin/sleep /run/shop
start shop setpriv --reuid 4000 --regid 4000 --clear-groups /run/shop 600
rules 'name = "shop"' | show_output on d1 lvs-agent apply -
expect "the reason names the account" wait_until 5 explain_shows r2 "shop is ignored, since user 4000"
rules $'name = "shop"\nuser = 4000' | show_output on d1 lvs-agent apply -
expect "it counts once the check names that" wait_until 5 explain_shows r2 "r2 (its own agent): up .*shop is running"
end shop
sed '$a agentless = true' "$SCRATCH/name.toml" >"$SCRATCH/agentless.toml"
refused "a server without an agent" 'agentless.toml:[0-9]+:[0-9]+: a process check needs an agent on the server' on d1 lvs-agent apply "$SCRATCH/agentless.toml"
