#!/bin/bash
# An invalid cluster file is rejected as a whole, with the file and line of every error, and traffic
# is unaffected. A suspicious file causes warnings and fails --strict; once applied, its effects are
# reported once, with their cause.
# lab: --gate --real-too
. "$(dirname "$0")/../../lib.sh"

bad=$SCRATCH/bad.toml
sed -e 's/^scheduler = .*/scheduler = "roundrobin"/' -e 's/^address = "10.0.0.22"/address = "10.0.0.322"/' "$LVS_LAB_CLUSTER" >"$bad"
wrong_scheduler=$(grep -n roundrobin "$bad" | cut -d: -f1)
wrong_address=$(grep -n 10.0.0.322 "$bad" | cut -d: -f1)
before=$(on d1 ipvsadm -Sn)
revision=$(status d1 .cluster.revision)

start probe on c probe http "http://$VIP/" --every 10 --for 4
sleep 1
on d1 lvs-agent apply "$bad" >"$SCRATCH/out" 2>&1 && give_up "the bad file was accepted"
cat "$SCRATCH/out"
expect "the wrong scheduler is named with its place" grep -q "bad.toml:$wrong_scheduler" "$SCRATCH/out"
expect "the wrong address is named with its place" grep -q "bad.toml:$wrong_address" "$SCRATCH/out"
echo 'this is [not toml' >"$SCRATCH/worse.toml"
expect "a file that is not TOML is refused" not on d1 lvs-agent apply "$SCRATCH/worse.toml"
expect "a missing file is refused" not on d1 lvs-agent apply "$SCRATCH/none.toml"
# wrong NAME WORDS FILE: plan, plan --offline and apply all print WORDS and exit 2.
wrong() {
  local how
  for how in "plan --offline" plan apply; do
    # shellcheck disable=SC2086
    on d1 lvs-agent $how "$3" >"$SCRATCH/out" 2>&1
    expect_eq "the exit code of $how of $1" $? 2
    expect "$how of $1 reports the error with its position" grep -qF -- "$2" "$SCRATCH/out"
  done
}
: >"$SCRATCH/empty.toml"
wrong "an empty file" "empty.toml:1:1: the file has no [[vip]]" "$SCRATCH/empty.toml"
{ cat "$LVS_LAB_CLUSTER" && printf '\n[check]\ntype = "tcp"\n'; } >"$SCRATCH/check.toml"
wrong "a check without its service" "check.toml:$(grep -n '^\[check\]' "$SCRATCH/check.toml" | cut -d: -f1):1: a shared check needs a name in its header, as in [check.web]; or did you mean [service.check]" "$SCRATCH/check.toml"
echo '{"vip": [{"name": "web"}]}' >"$SCRATCH/rules.json"
wrong "JSON" "rules.json:1:1: this is JSON, and a cluster file is TOML: \`lvs-agent export\` writes one" "$SCRATCH/rules.json"
sleep 2
expect_eq "the IPVS table of d1" "$(on d1 ipvsadm -Sn)" "$before"
expect_eq revision "$(status d1 .cluster.revision)" "$revision"
collect probe
expect_eq failed "$(value failed "$LINE")" 0

# Simulate a kernel package that lacks one scheduler, by overlaying a module list. The machine has
# none of its own.
list=$SCRATCH/lib/modules/$(uname -r)
mkdir -p "$list"
for module in ip_vs_{rr,wrr,lc,wlc,lblc,lblcr,dh,sh,sed,nq,fo,ovf,twos} ipip ip_gre fou; do
  echo "kernel/net/$module.ko.xz:"
done >"$list/modules.dep"

# The lab's agent.toml overrides the VIP interface with eth0. Remove that, so that the name in the
# cluster file applies.
for director in d1 d2; do
  on "$director" sed -i '/^interface = /d' /etc/lvs-agent/agent.toml
  on "$director" mount -t overlay overlay -o "lowerdir=$SCRATCH/lib:/usr/lib" /usr/lib || give_up "no list of modules on $director"
  stop-agent "$director" && start-agent "$director"
  expect "$director is back" wait_until 10 sends_to_all "$director"
  expect "the cluster serves" wait_until 10 serves
done
sed 's/^scheduler = .*/scheduler = "mh"/' "$LVS_LAB_CLUSTER" >"$SCRATCH/mh.toml"
warned_of_module() { on d1 lvs-agent plan "$SCRATCH/mh.toml" 2>&1 | grep -q "needs the kernel module ip_vs_mh, which d1, d2 cannot load; install the kernel modules"; }
expect "plan warns of a scheduler that the directors' kernels lack" wait_until 5 warned_of_module

# Valid but suspicious files. ended CODE CMD…: expects this exit code, and saves stderr in
# $SCRATCH/warned.
ended() {
  local code=0
  "${@:2}" >"$SCRATCH/out" 2>"$SCRATCH/warned" || code=$?
  sed 's/^/    | /' "$SCRATCH/out" "$SCRATCH/warned"
  expect_eq "the exit code of ${*:4:2} …" "$code" "$1"
}
warned() { expect "it warns: $1" grep -q "warning: .*$1" "$SCRATCH/warned"; }
nowhere=$SCRATCH/nowhere.toml taken=$SCRATCH/taken.toml
sed -e 's/^interface = .*/interface = "eth9"/' -e 's/^address = "10.0.0.23"/address = "10.0.0.99"/' "$LVS_LAB_CLUSTER" >"$nowhere"
sed -e 's/^addresses = .*/addresses = ["10.0.0.21"]/' -e 's/^address = "10.0.0.21"/address = "10.0.0.99"/' "$LVS_LAB_CLUSTER" >"$taken"
first=$(holder)
all_known() { on "$1" lvs-agent plan "$nowhere" >"$SCRATCH/out" 2>&1 && ! grep -q "unknown for" "$SCRATCH/out"; }
for host in d1 d2 r2; do expect "$host knows all nodes' interfaces" wait_until 5 all_known $host; done
ended 0 on r2 lvs-agent plan "$LVS_LAB_CLUSTER"
expect_eq "warnings for the lab's own file" "$(cat "$SCRATCH/warned")" ""
ended 0 on r2 lvs-agent plan "$taken"
warned "vip web: 10.0.0.21 is the address of r1,"
warned "server http/r1: no cluster member has the address 10.0.0.99,"
ended 0 on d1 lvs-agent plan "$nowhere"
warned "d1 has no eth9, only .*eth0.*; d2 has no eth9, only .*eth0.*; $first will release it, leaving no active director"
sed 's/^addresses = .*/addresses = ["10.0.0.100", "10.0.0.10", "10.0.0.101"]/' "$LVS_LAB_CLUSTER" >"$SCRATCH/answers.toml"
ended 0 on d2 lvs-agent plan "$SCRATCH/answers.toml"
warned "vip web: 10.0.0.10 is in use: 02:00:0a:00:00:0a answers for it by ARP on eth0 of d2;"
expect_eq "how many VIPs are in use" "$(grep -c "^.*:[0-9]*:[0-9]*: warning: " "$SCRATCH/warned")" 1
ended 5 on d1 lvs-agent plan --strict "$nowhere"
ended 5 on d1 lvs-agent apply --strict "$nowhere"
warned "no reachable director has its interface"
ended 5 on d2 lvs-agent apply --strict --json "$taken"
expect_eq "the revision after refusals" "$(status d1 .cluster.revision)" "$revision"
expect_eq "the holder after refusals" "$(holder)" "$first"
expect_eq "the warnings in json" "$(on d1 lvs-agent plan --json "$nowhere" | jq -r '[.warnings[].warning] | join(" ")')" \
  "no-director-has-interface server-is-no-member"

ended 5 on d1 lvs-agent apply "$nowhere"
ended 5 on d1 lvs-agent apply "$SCRATCH/answers.toml"

# With --yes the file is applied. Every node reports why the VIP is down, and logs it once.
mark
ended 0 on d1 lvs-agent apply --yes "$nowhere"
warned "server http/r3: no cluster member has the address 10.0.0.99,"
# Worker and guard each report a missing interface, in their own words.
missing='(no interface eth9|interface eth9 is missing)'
unheld() { # HOST D2_REASON
  status "$1" '.conditions[] | select(.code == "vip_unheld") | .message' |
    grep -qxE "VIP web is down: no active director \(d1: $missing; d2: $2\)"
}
says_why() { unheld "$1" "$missing"; }
expect "a director reports why the VIP is unheld" wait_until 5 says_why d2
expect "a real server reports it too" wait_until 5 says_why r1
sleep 20
lines() { tail -n +$((${MARK[$LVS_LAB_LOG/$2.agent.log]} + 1)) "$LVS_LAB_LOG/$2.agent.log" | grep -E "WARN|ERROR" | grep -c "$1"; }
for director in d1 d2; do
  expect_eq "lines in the log of $director" "$(lines 'interface_missing.*eth9' "$director")" 1
  expect_eq "with the critical condition" "$(lines eth9 "$director")" 2
done
# The interface appears, at first without carrier. It gets no VIP, and status reports why.
on d2 ip link add eth9 type veth peer name eth8
no_carrier() { unheld "$1" "its interface eth9 is administratively down"; }
expect "an interface that is down gets no VIP, and status reports it" wait_until 5 no_carrier r1
on d2 ip link set eth8 up
on d2 ip link set eth9 up
expect "the VIP is held once the interface is up" wait_until 5 holds d2
expect "status reports that d1 could not take it over" grep -q "d1 has no eth9, only .*eth0" <(status r1 '.problems[]')
ended 0 on d1 lvs-agent apply "$LVS_LAB_CLUSTER"
expect "the cluster serves again" wait_until 10 serves
expect "--prune applies an empty file" show_output on d1 lvs-agent apply --prune "$SCRATCH/empty.toml"
expect_eq "the VIP groups that are left" "$(status d1 '.vips | length')" 0
