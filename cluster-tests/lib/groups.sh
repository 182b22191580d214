# Library for scenarios with many VIP groups: three directors (d1, d2, r1), two more nodes, and
# groups of four addresses without services. They fail over at once, like groups with services.
# shellcheck shell=bash

DIRECTORS=(d1 d2 r1)
# groups N: prints a cluster file with N groups, which does not include $VIP.
groups() {
  local group address list
  for ((group = 0; group < $1; group++)); do
    list=''
    for ((address = group * 4; address < group * 4 + 4; address++)); do list+="\"10.0.$((1 + address / 200)).$((1 + address % 200))\", "; done
    printf '[[vip]]\nname = "g%d"\naddresses = [%s]\ninterface = "eth0"\nfailover_wait = "0s"\n' "$group" "${list%, }"
  done
}
# held_by HOST…: prints the group addresses on these hosts, one per line.
held_by() { local host && for host in "$@"; do ip -n "$host" -o -4 addr show dev eth0 | awk '$4 ~ "^10[.]0[.][1-9][.]" { sub("/.*", "", $4); print $4 }'; done; }
# all_held N HOST…: true if the hosts have all addresses of N groups.
all_held() { [ "$(held_by "${@:2}" | sort -u | wc -l)" = $((4 * $1)) ]; }
# directors_form: forms the cluster with one group. It avoids form-cluster, which reads IPVS, so
# that it works on any kernel.
directors_form() {
  local host token
  set_roles r1 director
  start-agent d1 d2 r1 r2 r3
  for host in d1 d2 r1 r2 r3; do wait_until 30 answers $host || give_up "the agent of $host does not answer"; done
  on d1 lvs-agent init >"$SCRATCH/init" 2>&1 || { cat "$SCRATCH/init" && give_up "no cluster"; }
  token=$(token d1 --uses 4 --roles director,real-server)
  for host in d2 r1 r2 r3; do stagger $host && on $host lvs-agent join 10.0.0.11 --token "$token" >"$SCRATCH/join" 2>&1 || { cat "$SCRATCH/join" && give_up "$host does not join"; }; done
  apply_groups 1
  POLL=0.25 wait_until 60 five_vote || give_up "not all five vote"
}
five_vote() { [ "$(status d2 '[([.nodes[] | select(.reachable)] | length), (.cluster.voters | length), .cluster.quorum] | @csv')" = '5,5,true' ]; }
# apply_groups N: applies N groups and waits until all are held.
apply_groups() {
  groups "$1" >"$SCRATCH/groups.toml"
  on d1 lvs-agent apply --prune "$SCRATCH/groups.toml" >"$SCRATCH/applied" 2>&1 || { cat "$SCRATCH/applied" && give_up "$1 groups are not applied"; }
  POLL=0.5 wait_until 30 all_held "$1" "${DIRECTORS[@]}" || give_up "not all of $1 groups are held: $(held_by "${DIRECTORS[@]}" | wc -l) addresses"
}
