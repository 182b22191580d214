#!/bin/bash
# In a pair without a quorum, a replaced primary stays out whatever its priority, with a service and
# with a floating address. The override needs no quorum either.
# lab: --cluster none --real-servers 1 --packages redis-server:redis-server
. "$(dirname "$0")/../../lib.sh"
. "$(dirname "$0")/../../lib/pair.sh"
. "$(dirname "$0")/../../lib/redis.sh"

POLL=0.25
group() {
  vips_alone && printf '%s\n' '[vip.vrrp]' 'vrid = 51' 'interval = "100ms"' 'priorities = { d1 = 150, d2 = 100 }'
}
# story NAME: d1 is the primary, and NAME is how `enable` calls it.
story() {
  local host
  for host in c d1 d2; do expect "$1: $host reaches the primary" wait_until 15 reaches d1 $host; done
  sleep 3 # The standby's first answer.
  expect "$1: health is OK" wait_until 20 both is_ok
  power-off d1 && promote d2
  expect "$1: clients follow the promotion" wait_until 15 reaches d2
  sleep 2 && session busy c
  signal_redis STOP d2 && sleep 3 && signal_redis CONT d2 && sleep 2
  expect "$1: a stall keeps its connections" is_open busy
  end busy
  power-on d1 && redis d1
  POLL=0.003 expect "$1: none slips in as it takes the VIP" never_reaches d1 1
  expect "$1: the old primary boots, and gets no clients" never_reaches d1 8
  expect "$1: status names it" wait_until 10 problem d2 "$1 is a stale primary"
  for host in c d1 d2; do expect "$1: $host reaches the new primary" reaches d2 $host; done
  signal_redis STOP d2
  expect "$1: a stall sends nobody to it" never_reaches d1 4
  signal_redis CONT d2
  power-off d2 && power-off d1 && power-on d1 && redis d1
  expect "$1: alone, it stays out" never_reaches d1 12
  show_output on d1 lvs-agent status
  expect "$1: a routine enable is refused" not show_output on d1 lvs-agent enable "$1"
  expect "$1: the operator overrides" show_output on d1 lvs-agent enable "$1" --yes
  expect "$1: clients reach it" wait_until 10 reaches d1
  wait_until 10 holds d1
  power-on d2 && redis d2
  expect "$1: the other is stale now" wait_until 20 problem d1 "${1%1}2 is a stale primary"
  expect "$1: clients stay" reaches d1
  demote d2 d1
  expect "$1: a standby is healthy" wait_until 30 both has_healed
}

for host in d1 d2; do on $host sed -i 's/^roles = .*/roles = ["director", "real-server"]/' /etc/lvs-agent/agent.toml; done
redis d1 && redis d2 d1
group >"$SCRATCH/cluster.toml"
form-cluster --hosts d1,d2 "$SCRATCH/cluster.toml" || give_up "the pair does not form"
{ group && role_service d1 d2; } | show_output on d1 lvs-agent apply --yes - || give_up "no service"
story db/d1

group | show_output on d1 lvs-agent apply --yes --prune --wait - || give_up "the service stays"
both setting '[[track]]' 'name = "primary"' 'type = "tcp"' 'port = 6379' 'selects_role = true' "$ROLE_STEPS"
for host in d1 d2; do show_output on $host lvs-agent reload || give_up "no track"; done
story d1
signal_redis KILL d2
expect "a standby whose database is down warns" wait_until 10 problem d1 'track primary fails'
