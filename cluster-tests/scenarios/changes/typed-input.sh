#!/bin/bash
# Awkward but realistic files are applied to a serving cluster: UTF-16, names with capitals, a
# truncated file, and control characters.
. "$(dirname "$0")/../../lib.sh"

# A truncated file is valid, but would remove the service.
revision=$(status d1 .cluster.revision)
vips_alone >"$SCRATCH/truncated.toml"
sed '/^\[\[service.server\]\]/,$d' "$LVS_LAB_CLUSTER" >"$SCRATCH/no-servers.toml"
refused "a file without the service" "service http would be removed" on d1 lvs-agent apply --strict "$SCRATCH/truncated.toml"
refused "a file without its servers" "service http would have no servers" on d1 lvs-agent apply --strict "$SCRATCH/no-servers.toml"
expect_eq "the revision after both" "$(status d1 .cluster.revision)" "$revision"
expect "--prune reports that it is meant" show_output on d1 lvs-agent plan --strict --prune "$SCRATCH/truncated.toml"

# Errors quote the line with control characters escaped.
printf '[[vip]]\nname = "v\033[2J"\n' >"$SCRATCH/escape.toml"
on d1 lvs-agent apply "$SCRATCH/escape.toml" >"$SCRATCH/out" 2>&1
expect "the line is shown with an escape" grep -qF 'name = "v\u001B[2J"' "$SCRATCH/out"
expect "and without the character" not grep -q $'\033' "$SCRATCH/out"

# Capitals in every kind of name, from a file that Windows saved.
sed -e 's/name = "web"/name = "VI_1"/; s/vip = "web"/vip = "vi_1"/; s/name = "http"/name = "Shop"/; s/name = "r\(.\)"/name = "Web\1"/' \
  -e 's/"dr"/"DR"/; s/"wlc"/"WLC"/; s/^port = 80/port = "80"/; s/"500ms"/"0.5s"/; s/10.0.0.21/&:80/; s/$/\r/' "$LVS_LAB_CLUSTER" |
  perl -0777 -ne 'print "\xff\xfe", pack "v*", unpack "C*"' >"$SCRATCH/windows.toml"
expect "it is applied from standard input" show_output on d1 lvs-agent apply --strict - <"$SCRATCH/windows.toml"
is_known() { [ "$(status r2 '.vips[0] | "\(.name) \(.holder)"')" = "VI_1 $(holder)" ]; }
expect "VI_1 is held, and a real server knows by whom" wait_until 15 is_known
expect "the cluster serves" wait_until 15 serves
expect "a client gets a response" wait_until 5 serves_client
crash-web r2
expect "a failed server with capitals is taken out" wait_until 15 not sends_to "$(holder)" r2
expect "a server is drained by its name in another case" show_output on d1 lvs-agent drain shop/WEB3
expect "which takes effect" wait_until 5 not sends_to "$(holder)" r3
expect "status finds the service" show_output on d1 lvs-agent status --service SHOP
next=$(other "$(holder)")
switch() { on d1 lvs-agent switchover vi_1 --to "${next^^}" --wait; }
expect "the group is moved by names in another case" show_output switch
expect "to the other director" wait_until 5 holds "$next"

# A member keeps its name when agent.toml has it in capitals, below a comment in Latin-1.
renamed r1 R1
setting r1 $'# salle r\xe9seau'
stop-agent r1 && start-agent r1
expect "r1 restarts with the stored names" wait_until 15 is_known
is_back() { [ "$(status r1 '"\(.self) \(.services[0].name)"')" = "r1 Shop" ]; }
expect "and is the same member" wait_until 15 is_back
