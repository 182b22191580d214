#!/bin/bash
# Time from `apply` until a large table is in a director's kernel, compared with `ipvsadm -R` in the
# same guest, and time from the commit of one weight until it is in the kernel. There is only one
# director, since the guest has one CPU. Each table is loaded three times; the long form loads it
# five times and adds 44,000 services.
# lab: --rarely --figures --as-packaged --time real --cluster none --real-servers 1 --memory 3072 --timeout 1200 -- it loads tables of 10,000 servers, which is slow with ipvsadm
. "$(dirname "$0")/../../lib.sh"
TIMES=${TIMES:-$(short_or_long 3 5)}
. "$(dirname "$0")/../../lib/phases.sh"

# file SERVICES SERVERS: SERVICES services with SERVERS servers each. With one server, it uses a
# single service with a port range.
file() {
  local n m
  vips_alone
  if [ "$2" = 1 ]; then
    printf '[[service]]\nname = "all"\nvip = "web"\nport = "1000-%d"\n' $((999 + $1))
    printf '[[service.server]]\nname = "m1"\naddress = "10.0.1.1"\nagentless = true\n'
    return
  fi
  for ((n = 0; n < $1; n++)); do
    printf '[[service]]\nname = "s%d"\nvip = "web"\nport = %d\n' $n $((1000 + n))
    for ((m = 1; m <= $2; m++)); do
      printf '[[service.server]]\nname = "m%d"\naddress = "10.0.1.%d"\nagentless = true\n' $m $m
    done
  done
}
vips_alone >"$SCRATCH/none.toml"
setting d1 'log = "info,lvs_cluster::raft::io::state_machine=debug,lvs_reconcile::task=debug"'
form-cluster --hosts d1,r1 "$SCRATCH/none.toml" || give_up "no cluster of a director and another node"

# Adding a server makes the kernel scan all recently removed ones, so start each round with fresh
# kernels.
begin_anew() {
  local host
  on d1 lvs-agent apply --prune "$SCRATCH/none.toml" >/dev/null || give_up "the services are not removed"
  for host in c d1; do
    if ! power-off $host || ! power-on $host; then give_up "$host has no fresh kernel"; fi
  done
  POLL=0.5 wait_until 60 held || give_up "d1 does not serve again"
  # Let the agents settle and the kernel finish its cleanup.
  sleep 3
}
entries() { on "$1" grep -c '^  -> ' /proc/net/ip_vs; } # HOST: includes one header line
# last_cpu TEXT: the worker's CPU time in that line, in microseconds.
last_cpu() { grep -F "$1" "$LVS_LAB_LOG/d1.agent.log" | tail -n 1 | sed 's/.*cpu_us=\([0-9]*\).*/\1/'; }
changes() { grep -cF "changed the kernel" "$LVS_LAB_LOG/d1.agent.log"; }
has_changed_more() { [ "$(changes)" -gt "$changed" ]; }
is_full() { has_changed_more && [ "$(entries d1)" = $((services * servers + 1)) ]; }

# Polling competes for the guest's only CPU, so poll rarely and take the times from the agent's log.
for table in 100x20 1000x10 ${LVS_LONG:+44000x1}; do
  services=${table%x*} servers=${table#*x}
  file "$services" "$servers" >"$SCRATCH/table.toml"
  for ((n = 1; n <= TIMES; n++)); do
    begin_anew
    changed=$(changes)
    now_ms begun
    on d1 lvs-agent apply --prune "$SCRATCH/table.toml" >/dev/null || give_up "$table is not applied"
    now_ms returned
    sleep 1
    POLL=2 wait_until 120 is_full || give_up "$table: the director has not all of it, or something else"
    keep "$table.apply_ms" $((returned - begun))
    keep "$table.full_ms" $(($(last_us d1 "changed the kernel") / 1000 - begun))
    # ipvsadm takes over a minute for 44,000 services and no bound depends on it, so run it once.
    if [ "$servers" = 1 ] && [ $n -gt 1 ]; then continue; fi
    on d1 lvs-agent ipvs save >"$SCRATCH/rules"
    # The agents keep running meanwhile, as they do in the other measurement.
    now_ms begun
    on c ipvsadm -R <"$SCRATCH/rules"
    now_ms filled
    [ "$(entries c)" = $((services * servers + 1)) ] || give_up "$table: ipvsadm has not made all of it"
    keep "$table.ipvsadm_ms" $((filled - begun))
  done
  summary "$table.apply_ms" - -
  summary "$table.ipvsadm_ms" - -
  if [ "$servers" = 1 ]; then
    summary "$table.full_ms" 10000 -
    continue
  fi
  summary "$table.full_ms" - -
  of_bound "$table.percent_of_ipvsadm" $(($(median_of "$table.full_ms") * 100 / $(median_of "$table.ipvsadm_ms"))) 50 bounded

  for ((weight = 2; weight < 22; weight++)); do
    changed=$(changes)
    on d1 lvs-agent weight s5/m1 $weight >/dev/null || give_up "no weight $weight"
    sleep 0.5
    POLL=0.5 wait_until 30 has_changed_more || give_up "weight $weight does not reach the kernel"
    keep "$table.commit_to_kernel_us" $(($(last_us d1 "changed the kernel") - $(last_us d1 "change applied"))) >/dev/null
    keep "$table.commit_to_kernel_cpu_us" $(($(last_cpu "changed the kernel") - $(last_cpu "change applied"))) >/dev/null
  done
  # The CLI and the other agent share the CPU, so the maximum is noise. The worker's own CPU time is
  # reported separately.
  summary "$table.commit_to_kernel_us" 10000 -
  summary "$table.commit_to_kernel_cpu_us" 5000 -
done
