# Runs the image under runc, with the settings of examples/containers. Source it after lib.sh, in a
# lab with --images, runc and python3-yaml.
# shellcheck shell=bash

EXAMPLES=$(readlink -f "$(dirname "${BASH_SOURCE[0]}")/../../examples/containers")
# runc fails for a process that starts at the kernel's time 0, which virtual time may still be.
sleep 0.1

yaml() { /usr/bin/python3 -c 'import json, sys, yaml; json.dump(yaml.safe_load(sys.stdin), sys.stdout)' <"$1"; }

# use_compose and use_pod: store what an engine would make of the example in $CONTAINER.
use_compose() {
  CONTAINER=$(yaml "$EXAMPLES/compose.yaml" | jq '.services["lvs-agent"] | select(.network_mode == "host" and .cap_drop == ["ALL"]) | {
    capabilities: .cap_add, read_only, sysctls: any(.security_opt[]; . == "systempaths=unconfined"),
    binds: [.volumes[] | split(":") | {source: .[0], destination: .[1], mode: (.[2] // "rw")}],
    tmpfs: [.tmpfs[] | split(":")], grace: (.stop_grace_period | rtrimstr("s")), check: ["sh", "-c", .healthcheck.test]}')
}
use_pod() {
  CONTAINER=$(yaml "$EXAMPLES/kubernetes/lvs-agent.yaml" | jq '.spec | . as $pod | select(.hostNetwork) | .containers[0] | {
    capabilities: .securityContext.capabilities.add, read_only: .securityContext.readOnlyRootFilesystem, sysctls: false,
    binds: [.volumeMounts[] | .name as $name | {source: ($pod.volumes[] | select(.name == $name) | .hostPath.path),
      destination: .mountPath, mode: (if .readOnly then "ro" else "rw" end)}],
    tmpfs: [], grace: $pod.terminationGracePeriodSeconds, check: .livenessProbe.exec.command}')
}

runc_on() { on "$1" runc --root "/run/runc/$1" "${@:2}"; }
is_running() { [ "$(runc_on "$1" state agent 2>/dev/null | jq -r .status)" = running ]; }
# within HOST CMD…: runs a command in the host's container.
within() { runc_on "$1" exec agent "${@:2}"; }
# run_setting HOST KEY: runs the command that $CONTAINER has under KEY.
run_setting() {
  local words && mapfile -d '' words < <(jq -j ".$2[] + \"\u0000\"" <<<"$CONTAINER")
  within "$1" "${words[@]}"
}
is_healthy() { run_setting "$1" check >/dev/null 2>&1; }

# start_container HOST BUNDLE [JQ]: JQ changes the settings first. Like Docker and containerd, it
# allows no real-time priority and little locked memory.
start_container() {
  local host=$1 folder=$SCRATCH/bundle.$1 settings
  mkdir -p "$folder"
  settings=$(jq "${3:-.}" <<<"$CONTAINER")
  # An engine creates a missing directory, but the guest's /lib is read-only.
  [ -d /lib/modules ] || settings=$(jq 'del(.binds[] | select(.source == "/lib/modules"))' <<<"$settings")
  jq --argjson it "$settings" --arg root "$2/rootfs" --arg host "$host" '
    ($it.capabilities | map("CAP_" + .)) as $capabilities
    | .root = {path: $root, readonly: $it.read_only} | .hostname = $host
    | .process += {terminal: false, noNewPrivileges: true,
        capabilities: {bounding: $capabilities, effective: $capabilities, permitted: $capabilities},
        rlimits: [{type: "RLIMIT_MEMLOCK", soft: 65536, hard: 65536}, {type: "RLIMIT_RTPRIO", soft: 0, hard: 0}]}
    | .linux |= (del(.resources) | .cgroupsPath = "/agent-\($host)" | .namespaces |= map(select(.type != "network"))
        | if $it.sysctls then del(.readonlyPaths, .maskedPaths) else . end)
    | .mounts |= map(select(.type != "mqueue"))
        + [$it.tmpfs[] | {type: "tmpfs", source: "tmpfs", destination: .[0], options: (["noexec"] + .[1:])}]
        + [$it.binds[] | {type: "bind", source, destination, options: ["rbind", .mode]}]' "$2/config.json" >"$folder/config.json"
  on "$host" sh -c 'grep -q " /sys/fs/cgroup " /proc/mounts || mount -t cgroup2 cgroup /sys/fs/cgroup'
  runc_on "$host" run --bundle "$folder" agent >>"$LVS_LAB_LOG/$host.agent.log" 2>&1 </dev/null &
  PIDS[container.$host]=$!
  POLL=0.25 wait_until 10 is_running "$host" || give_up "no container runs on $host: $(tail -n 3 "$LVS_LAB_LOG/$host.agent.log")"
}

# stop_container HOST: fails unless the agent exits with 0 within the example's grace period.
stop_container() {
  local pid=${PIDS[container.$1]}
  runc_on "$1" kill agent TERM && wait_until "$(jq -r .grace <<<"$CONTAINER")" not test -d "/proc/$pid" && wait "$pid"
}

responds() { within "$1" lvs-agent status >/dev/null 2>&1; }
status_within() { within "$1" lvs-agent status --json 2>/dev/null | jq -r "$2"; }
# is_ok HOST: `health` exits with 0. Its output is in $SCRATCH/health.
is_ok() { within "$1" lvs-agent health >"$SCRATCH/health" 2>&1; }
expect_ok() { # WHAT HOST
  POLL=1 wait_until 30 is_ok "$2"
  expect_eq "$1" "$(grep -o '^[^|]*' "$SCRATCH/health" | sed 's/.*\bOK\b.*/OK/')" OK
}

# join_within HOST MEMBER: joins as the manual does, with the token in a pipe.
join_within() {
  within "$2" lvs-agent token create --roles director,real-server --json | jq -r .token |
    within "$1" lvs-agent join "$(address "$2")" --token-file - >/dev/null
}

zombies() { within "$1" sh -c 'cat /proc/[0-9]*/stat 2>/dev/null' | awk '$3 == "Z"' | wc -l; }
