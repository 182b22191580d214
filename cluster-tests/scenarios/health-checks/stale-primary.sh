#!/bin/bash
# A replaced primary gets no clients, also from its own machine, through a stall and a crash of its
# successor and a restart of all directors, until it is a standby or an operator overrides that.
# lab: --cluster none --real-servers 2 --packages redis-server:redis-server
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/redis.sh"

POLL=0.25
redis r1 && redis r2 r1
{ vips_alone && role_service r1 r2; } >"$SCRATCH/cluster.toml"
form-cluster "$SCRATCH/cluster.toml" || give_up "no cluster"
for host in c r1 r2 d1 d2; do expect "$host reaches the primary" wait_until 10 reaches r1 $host; done
expect "a standby raises no warning" wait_until 15 on d1 lvs-agent health

echo "== A primary that is full, or cut off"
session outside c && session own r1 && session replica r2 && sleep 0.5
{ echo config set maxclients 4 && sleep 8 && echo config set maxclients 100; } | on r1 redis-cli >/dev/null
for name in outside own replica; do expect "the session $name is open" is_open $name; done

cut r1 && sleep 2
expect "a primary that is cut off does not serve its own new calls" never_reaches r1 2 r1
heal
for host in c r1; do expect "$host reaches it again" wait_until 15 reaches r1 $host; done

echo "== A replica that restarts writable"
signal_redis KILL r2 && sleep 3 && redis r2
expect "it is stale" wait_until 15 problem d1 'db/r2 is a stale primary'
signal_redis STOP r1
expect "a stall sends nobody to it" never_reaches r2 4
signal_redis CONT r1 && demote r2 r1
expect "as a standby it is healthy" wait_until 20 on d1 lvs-agent health
for host in c r1 r2; do expect "$host reaches the primary" wait_until 15 reaches r1 $host; done

echo "== A failover"
signal_redis STOP r1 && sleep 3
for name in outside own replica; do expect "the session $name outlasts the stall" is_open $name; done
promote r2
expect "clients follow the promotion" wait_until 10 reaches r2
for name in outside own replica; do expect "the session $name ends" wait_until 3 not is_open $name; done
signal_redis CONT r1
expect "status names the stale server" wait_until 15 problem r2 'db/r1 is a stale primary'
show_output on d1 lvs-agent status
expect "and the override" eval 'on d1 lvs-agent status | tr -s " \n" " " | grep -q "lvs-agent enable db/r1 --yes"'
expect "its own programs reach the primary" reaches r2 r1
session outside c && session own r2
{ vips_alone && role_service r1 r2 | sed 's/^port = 6379/port = [6378, 6379]/; s/^type = .*/&\nport = 6379/'; } >"$SCRATCH/ports.toml"
show_output on d1 lvs-agent apply --yes "$SCRATCH/ports.toml" && sleep 4
expect "another first port changes no role" eval 'reaches r2 && is_open outside && is_open own'
signal_redis STOP r2
expect "a stall sends nobody to it" never_reaches r1 4
signal_redis CONT r2
expect "the primary returns" wait_until 10 reaches r2

echo "== It boots, its successor crashes, and all directors restart"
power-off r1 && power-on r1 && redis r1
expect "at its boot, its own programs do not reach it" never_reaches r1 4 r1
signal_redis KILL r2
expect "a crash sends nobody to it" never_reaches r1 4
both power-off && both power-on
expect "nor does a restart" never_reaches r1 12
expect "nor do its own programs reach it" never_reaches r1 2 r1
expect "a routine enable is refused" not show_output on d2 lvs-agent enable db/r1
expect "it has changed nothing" never_reaches r1 2
expect "the standby director overrides" show_output on "$(other "$(holder)")" lvs-agent enable db/r1 --yes
expect "clients reach it" wait_until 5 reaches r1

echo "== The next old primary returns as a standby"
redis r2
expect "it is stale" wait_until 15 problem d1 'db/r2 is a stale primary'
demote r2 r1
expect "as a standby it is healthy" wait_until 20 on d1 lvs-agent health
wait_until 10 eval '[ "$(status d1 ".services[].servers[1].verdict")" = standby ]'
signal_redis KILL r1 && promote r2
expect "and may take over" wait_until 10 reaches r2
