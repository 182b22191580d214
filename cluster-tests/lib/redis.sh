# Library for scenarios in which Redis is a database with a primary.
# shellcheck shell=bash

ROLE_STEPS='steps = [{ send = "INFO replication\r\n" }, { expect = "role:master", unless = "role:slave" }]'
# redis HOST [PRIMARY]: starts a server, which tells its host as the name of its dump file.
redis() {
  start "redis-$1" ip netns exec "$1" redis-server --dir "$SCRATCH" --dbfilename "$1" --save '' --protected-mode no \
    --repl-diskless-load swapdb ${2:+--replicaof "$(address "$2")" 6379}
  disown
}
promote() { on "$1" redis-cli replicaof no one >/dev/null; }
demote() { on "$1" redis-cli replicaof "$(address "$2")" 6379 >/dev/null; }
signal_redis() { kill "-$1" "${PIDS[redis-$2]}"; }
# reached [FROM]: prints the host that a new client of the VIP reaches, or "none".
reached() { on "${1:-c}" timeout 0.8 redis-cli -h "$VIP" config get dbfilename 2>/dev/null | tail -n 1 | grep . || echo none; }
reaches() { [ "$(reached "${2:-c}")" = "$1" ]; }
# never_reaches HOST SECONDS [FROM]
never_reaches() { not wait_until "$2" reaches "$1" "${3:-c}"; }
# role_service HOST…
role_service() {
  local host
  printf '%s\n' '[[service]]' 'name = "db"' 'vip = "web"' 'port = 6379' 'floor = 1' 'fail_open = true' \
    '[service.check]' 'type = "tcp"' 'selects_role = true' "$ROLE_STEPS"
  for host; do printf '[[service.server]]\nname = "%s"\naddress = "%s"\n' "$host" "$(address "$host")"; done
}
# session NAME HOST: keeps one connection to the VIP busy. is_open NAME: true while it lasts.
session() { start "$1" ip netns exec "$2" redis-cli -h "$VIP" blpop never 0 2>/dev/null; }
is_open() { kill -0 "${PIDS[$1]}" 2>/dev/null; }
