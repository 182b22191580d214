#!/bin/bash
# Ten servers join a pool through their token's label and leave it again, without an edit and without
# a failed request. A node with another token stays out until an administrator labels it.
# lab: --cluster none --real-servers 12 --timeout 600 -- fourteen agents start, join and leave
. "$(dirname "$0")/../../lib.sh"

mkdir "$SCRATCH/cluster.d"
vips_alone >"$SCRATCH/cluster.d/vips.toml"
cat >"$SCRATCH/cluster.d/shared.toml" <<'TOML'
[defaults]
vip = "web"
check = "up"

[check.up]
type = "http"

[[pool]]
name = "web"
select = { role = "web" }
TOML
printf '[[service]]\nname = "http"\nport = 80\npool = "web"\n' >"$SCRATCH/cluster.d/http.toml"
form-cluster --hosts d1,d2,r1,r2 "$SCRATCH/cluster.d/vips.toml" || give_up "no cluster"

pool() { status d1 '[.services[].servers[].name] | sort | join(" ")'; }
in_kernel() { on "$1" ipvsadm -Ln | awk '$1 == "->" && $4 + 0 > 0' | wc -l; }
has_servers() { [ "$(in_kernel "$1")" = "$2" ]; }

expect "r1 is labelled" show_output on d1 lvs-agent node label r1 role=web
expect "the folder is applied" show_output on d1 lvs-agent apply --strict "$SCRATCH/cluster.d"
wait_until 20 both has_servers 1 || give_up "r1 gets no traffic"
expect_eq "the pool" "$(pool)" r1
refused "a node's own label" "only directors" on r2 lvs-agent node label r2 role=web
revision=$(status d1 .cluster.revision)
on d1 lvs-agent export >"$SCRATCH/before.toml"
expect "the export keeps the selector" grep -qF 'select = { role = "web" }' "$SCRATCH/before.toml"

mapfile -t servers < <(seq -f 'r%.0f' 3 12)
start-agent "${servers[@]}"
for server in "${servers[@]}"; do wait_until 30 answers "$server" || give_up "the agent of $server does not answer"; done
# One joins before its web server is up, and must get no traffic until then.
crash-web r12
traffic 300
join=$(token d1 --uses 10 --label role=web)
for server in "${servers[@]}"; do start "$server" on "$server" lvs-agent join 10.0.0.11 --token "$join"; done
for server in "${servers[@]}"; do expect "$server joins" collect "$server"; done
POLL=0.5 expect "the healthy ones are in both kernels" wait_until 40 both has_servers 10
expect "r12 is not" not sends_to d1 r12
start-web r12
POLL=0.5 expect "r12 follows once it is healthy" wait_until 20 both has_servers 11
sleep 1
expect "the export is unchanged" cmp "$SCRATCH/before.toml" <(on d1 lvs-agent export)
expect "the folder still changes nothing" show_output on d1 lvs-agent plan --exit-code "$SCRATCH/cluster.d"

# With a slow link, requests are in flight at the moment when a server leaves.
for server in r3 r4 r5; do delay $server 20; done
for server in "${servers[@]}"; do start "$server" on "$server" lvs-agent leave; done
for server in "${servers[@]}"; do expect "$server leaves" collect "$server"; done
POLL=0.5 expect "only r1 is left in both kernels" wait_until 20 both has_servers 1
expect_eq "the pool" "$(pool)" r1
expect_eq "the revision" "$(status d1 .cluster.revision)" "$revision"

expect "r2 is labelled" show_output on d2 lvs-agent node label r2 role=web
POLL=0.5 expect "r2 gets traffic" wait_until 20 both sends_to r2
expect "r1 loses its label" show_output on d2 lvs-agent node label r1 --remove role
expect "r1 gets no more" wait_until 5 not sends_to "$(holder)" r1
sleep 2
undisturbed
served=$(value servers "$(cat "$SCRATCH/probe")" | tr ',' '\n' | wc -l)
expect_eq "servers that answered" "$served" 12
expect_eq "the revision after two labels" "$(status d1 .cluster.revision)" $((revision + 2))
