#!/bin/bash
# The examples of docs/common-setups.md work as the page says. So do the sorry server of
# docs/server-failures.md, and the standby of docs/databases.md with real PostgreSQL.
# lab: --cluster none --packages pg_ctlcluster:postgresql -- five examples, and a change of the timing profile
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/manual.sh"

POLL=0.5

echo "== Directors as servers"
for host in d1 d2; do
  on $host rm /etc/lvs-agent/agent.toml
  on $host sh -c "$(example common-setups Directors sh)" || give_up "$host is not configured"
  start web-$host on $host web $host 80
done
LVS_LAB_CLUSTER=$(dirname "$0")/../../cluster.toml
vips_alone >"$SCRATCH/vips.toml"
form-cluster "$SCRATCH/vips.toml" || give_up "no cluster"
apply_services < <(example common-setups Directors toml)
expect "both directors serve" wait_until 15 gives "d1 d2" fetch

echo "== A sorry server"
apply_services < <(example server-failures 'A sorry' toml)
crash-web r1 && crash-web r2
# No request before that: `wlc` counts a half-open connection against its server for a minute.
is_critical() { [ "$(status d1 .health)" = critical ]; }
expect "health is critical" wait_until 10 is_critical
expect "the active director serves" wait_until 15 gives "$(holder)" fetch
apply_services < <(example server-failures 'A sorry' toml | sed '/^sorry_server/d' && grep -o 'sorry_server = {[^}]*source_nat[^}]*}' "$MANUAL/server-failures.md")
expect "another machine serves" wait_until 15 gives r3 fetch
start-web r1 && start-web r2
expect "the real servers return" wait_until 15 gives "r1 r2" fetch

echo "== Idle connections"
expect "the default is 900 s" grep -q ': 900 ' <(on d1 ipvsadm -L --timeout)
apply_services < <(example server-failures 'A sorry' toml && example services Idle toml)
start idle on c probe tcp "$VIP:80" --connections 1 --every 60000 --for 60
lasts_hours() { on "$(holder)" ipvsadm -Lnc | grep -qE "^TCP 1(79|80):.*ESTABLISHED +$(address c):"; }
expect "IPVS keeps an idle connection for three hours" wait_until 5 lasts_hours
end idle

echo "== A standby database"
BIN=$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)
DATA=$SCRATCH/postgresql
chmod a+x "$SCRATCH" && install -d -o postgres "$DATA"
pg() { on "$1" env -C "$DATA" setpriv --reuid postgres --regid postgres --clear-groups "$BIN/$2" "${@:3}" -D "$1"; }
echo secret >"$DATA/password"
pg r1 initdb -A trust --locale C --no-sync -U probe --pwfile password >/dev/null
echo 'host all probe 10.0.0.0/24 scram-sha-256' >>"$DATA/r1/pg_hba.conf"
cp -a "$DATA/r1" "$DATA/r2" && install -o postgres /dev/null "$DATA/r2/standby.signal"
for host in r1 r2; do
  pg $host pg_ctl start -l $host.log -o "-h '*' -k '' -c cluster_name=$host -c shared_buffers=1MB" || give_up "$(cat "$DATA/$host.log")"
done
for host in d1 d2 r1 r2 r3; do on $host install -D -m 600 "$DATA/password" /etc/lvs-agent/check-secrets/probe.password; done
apply_services < <(example databases 'A standby' toml)
writers() { for _ in 1 2 3; do on c "$BIN/psql" -Atc 'show cluster_name' "postgres://probe:secret@$VIP/postgres?connect_timeout=2" || echo failed; done; }
expect "only the primary gets clients" wait_until 10 gives r1 writers
expect "the standby raises no warning" wait_until 15 on d1 lvs-agent health
# session: a client whose last statement comes after 6 s. alter SQL: runs it on the primary.
session() { { echo 'select 1;' && sleep 6 && echo 'show cluster_name;'; } | on c "$BIN/psql" -At "postgres://probe:secret@$VIP/postgres" 2>&1 | xargs; }
alter() { on r1 "$BIN/psql" -qc "$1" postgres://probe@127.0.0.1/template1; }
start session session && sleep 1
alter 'alter database postgres allow_connections false'
collect session
expect_eq "a session while the primary refuses logins" "$LINE" "1 r1"
alter 'alter database postgres allow_connections true'
expect "the primary returns" wait_until 10 gives r1 writers
pg r1 pg_ctl stop && sleep 3
expect "no writer reaches the standby" gives failed writers
pg r2 pg_ctl promote
expect "clients follow the promotion" wait_until 10 gives r2 writers
pg r2 pg_ctl stop

echo "== Paused machines"
apply_services < <(example server-failures 'A sorry' toml)
pause() { pause_machines "$2" "$1" && sleep 3; }
active=$(holder) && pause "$active" 1
expect "by default, a pause of 1 s moves the VIP" holds "$(other "$active")"
expect "the profile changes" show_output on d1 sh -ec "$(example failover Paused sh)"
on d1 lvs-agent switchover web --to d1 --wait && pause d1 1
expect "with wan, the VIP stays" holds d1
start probe on c probe http "http://$VIP/" --every 50 --for 120
expect "maintenance begins" on d2 sh -c "$(example failover Paused sh 2 | head -n 1)"
pause d1 4
expect "maintenance ends" on d2 sh -c "$(example failover Paused sh 2 | tail -n 1)"
end probe && collect probe
expect_eq "failed requests around a long pause" "$(value failed "$LINE")" 0
