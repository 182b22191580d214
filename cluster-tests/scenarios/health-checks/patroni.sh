#!/bin/bash
# With the recipe of docs/databases.md, writers follow a switchover of real Patroni and PostgreSQL.
# lab: --packages pg_ctlcluster:postgresql,patroni:patroni,/usr/lib/python3/dist-packages/pysyncobj:python3-pysyncobj
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/manual.sh"

POLL=1
BIN=$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)
DATA=$SCRATCH/patroni
chmod a+x "$SCRATCH" && install -d -o postgres "$DATA"
declare -A PARTNER=([r1]=r2 [r2]=r1)
# Patroni's built-in Raft takes the place of etcd.
for host in r1 r2; do
  own=$(address $host)
  cat >"$DATA/$host.yml" <<YAML
scope: lab
name: $host
restapi: { listen: "$own:8008", connect_address: "$own:8008" }
raft: { data_dir: $host.raft, self_addr: "$own:2222", partner_addrs: ["$(address ${PARTNER[$host]}):2222"] }
bootstrap:
  dcs: { loop_wait: 2 }
  initdb: [no-sync, locale: C]
watchdog: { mode: "off" }
postgresql:
  $(grep -o 'listen: [0-9.:]*' "$MANUAL/databases.md")
  connect_address: $own:5432
  bin_dir: $BIN
  data_dir: $DATA/$host
  pgpass: $DATA/$host.pgpass
  authentication: { superuser: { username: postgres }, replication: { username: replica } }
  pg_hba: [host all all all trust, host replication all all trust]
  basebackup: { checkpoint: fast }
  parameters: { unix_socket_directories: "", shared_buffers: 1MB, fsync: "off", lab.host: $host }
YAML
  start $host on $host env -C "$DATA" HOME="$DATA" setpriv --reuid postgres --regid postgres --clear-groups \
    patroni $host.yml 2>"$LVS_LAB_LOG/$host.patroni.log"
done
api() { on c curl -sf -m 30 "http://$(address "$1"):8008/$2" "${@:3}"; }
find_replica() { for replica in r1 r2; do api $replica replica -o /dev/null && return; done; }
wait_until 90 find_replica || give_up "Patroni has no replica: $(tail "$LVS_LAB_LOG"/*.patroni.log)"
primary=${PARTNER[$replica]}

writers() {
  for _ in 1 2 3; do
    on c "$BIN/psql" -qAtc 'create temp table written (); show lab.host' "postgres://postgres@$VIP/postgres?connect_timeout=2" || echo failed
  done
}
apply_services < <(example databases Patroni toml && example databases Replicas toml)
expect "all writers reach the primary" wait_until 10 gives "$primary" writers
expect "the replica raises no warning" wait_until 15 on d1 lvs-agent health
expect "Patroni switches over" api "$primary" switchover -w '\n' -d "{\"leader\": \"$primary\", \"candidate\": \"$replica\"}"
expect "writers follow" wait_until 10 gives "$replica" writers
expect "the old primary returns as a replica" wait_until 30 api "$primary" replica -o /dev/null
expect "it gets no writers" gives "$replica" writers
expect "it raises no warning" wait_until 15 on d1 lvs-agent health
readers() { for _ in 1 2 3 4; do on "$1" "$BIN/psql" -qAtc 'show lab.host' "postgres://postgres@$VIP:5433/postgres?connect_timeout=2" || echo failed; done; }
for host in c r1; do expect "readers on $host reach both" wait_until 10 gives "r1 r2" readers $host; done
kill -QUIT "$(head -n 1 "$DATA/$primary/postmaster.pid")" && echo damaged >"$DATA/$primary/global/pg_control"
expect "a replica that cannot start is down" wait_until 15 eval 'status d1 ".services[] | select(.name == \"db\")" | grep -q "Patroni reports"'
expect "health warns" wait_until 10 not on d1 lvs-agent health
