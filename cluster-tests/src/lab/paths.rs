//! Paths inside the lab.

use super::hosts::Host;
use std::path::PathBuf;

/// Root of the lab's files, on a tmpfs.
pub const ROOT: &str = "/run/lvs-lab";
/// First in `$PATH`: contains the agent, and this binary under each command name.
pub const BIN: &str = "/run/lvs-lab/bin";
/// The job directory, shared with the host.
pub const JOB: &str = "/run/lvs-lab/job";
/// The current cluster file, `$LVS_LAB_CLUSTER`.
pub const CLUSTER: &str = "/run/lvs-lab/cluster.toml";
/// State of `cut`, `loss` and `delay`.
pub const FAULTS: &str = "/run/lvs-lab/faults.json";
/// iproute2's directory of named network namespaces.
pub const NETNS: &str = "/run/netns";

/// The pinned network namespace of a host.
pub fn netns(host: Host) -> PathBuf {
    PathBuf::from(NETNS).join(host.name())
}

/// The pinned mount namespace of a host.
pub fn mount_ns(host: Host) -> PathBuf {
    PathBuf::from(ROOT).join("mnt").join(host.name())
}

/// A host's disk: a small tmpfs that survives power loss.
pub fn disk(host: Host) -> PathBuf {
    PathBuf::from(ROOT).join("disk").join(host.name())
}

/// The host's `/run/lvs-agent`, cleared on power loss.
pub fn runtime(host: Host) -> PathBuf {
    PathBuf::from(ROOT).join("runtime").join(host.name())
}

/// Directory of the daemons' logs: `$LVS_LAB_OUT` if set, so that they survive the run.
pub fn logs() -> PathBuf {
    std::env::var_os("LVS_LAB_OUT").map_or_else(|| PathBuf::from(ROOT).join("log"), PathBuf::from)
}
