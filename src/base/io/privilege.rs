//! Permanently drops every privilege that the process does not need.
//!
//! Capabilities are per thread (capabilities(7)), so drop them before starting a second thread. The
//! process keeps uid 0: file ownership alone gives it access to root's files, the network sysctls
//! and the worker process.

use crate::accounts::group_id;
use caps::{CapSet, Capability, CapsHashSet, errors::CapsError};
use rustix::{
    process::{
        DumpableBehavior, Gid, Resource, Rlimit, getgroups, getrlimit, set_dumpable_behavior,
        setrlimit,
    },
    thread::{set_no_new_privs, set_thread_groups},
};
use std::io;

/// A required capability, and a description of what fails without it.
pub type NeededCapability = (Capability, &'static str);

/// Capabilities of the guard and the worker.
pub const AGENT: [NeededCapability; 3] = [
    (Capability::CAP_NET_ADMIN, "IPVS, addresses and sysctls cannot be changed"),
    (Capability::CAP_NET_RAW, "VIPs cannot be announced"),
    (Capability::CAP_NET_BIND_SERVICE, "ports below 1024 cannot be bound"),
];

/// Capabilities of the script runner.
pub const SCRIPT_RUNNER: [NeededCapability; 3] = [
    (Capability::CAP_SETUID, "scripts cannot be run as another user"),
    (Capability::CAP_SETGID, "scripts cannot be run in another group"),
    (Capability::CAP_KILL, "scripts that hang cannot be killed"),
];

/// The kernel's default limit on locked memory (`MLOCK_LIMIT` in `include/uapi/linux/resource.h`).
const DEFAULT_MEMLOCK_BYTES: u64 = 8 << 20;

/// Failure to drop privileges. This is fatal: the agent never runs with more than it needs.
#[derive(Debug, thiserror::Error)]
pub enum PrivilegeError {
    /// Capabilities could not be read or changed.
    #[error("cannot drop capabilities: {0}")]
    Capabilities(String),
    /// `no_new_privs`, core dumps or dumpability could not be set.
    #[error("cannot {operation}")]
    Process {
        operation: &'static str,
        #[source]
        source: io::Error,
    },
}

impl From<CapsError> for PrivilegeError {
    fn from(error: CapsError) -> Self {
        PrivilegeError::Capabilities(error.to_string())
    }
}

/// Lowers the real-time and locked-memory limits, which a service manager may have raised for the
/// guard. Child processes inherit the result.
pub fn lower_limits() {
    let lower = |resource, max: u64| {
        let limit = getrlimit(resource);
        let lower = |of: Option<u64>| Some(of.map_or(max, |of| of.min(max)));
        // Lowering a limit needs no privilege.
        let _ = setrlimit(
            resource,
            Rlimit { current: lower(limit.current), maximum: lower(limit.maximum) },
        );
    };
    lower(Resource::Rtprio, 0);
    lower(Resource::Memlock, DEFAULT_MEMLOCK_BYTES);
}

/// Lifts the locked-memory limit, so that locking needs no capability. Returns true on success.
pub fn unlimit_locked_memory() -> bool {
    let _ = setrlimit(Resource::Memlock, Rlimit { current: None, maximum: None });
    getrlimit(Resource::Memlock).current.is_none()
}

/// Raises the open-file limit to its hard maximum. Each probe needs a socket, and the usual soft
/// limit only exists for programs that use `select`.
pub fn raise_open_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    // Raising the soft limit to the hard limit needs no privilege.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}

/// The number of files that this process may have open.
pub fn open_file_limit() -> usize {
    let limit = getrlimit(Resource::Nofile).current;
    limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
}

/// Adds those of the named groups that /etc/group has to the calling thread's. This needs
/// `CAP_SETGID`.
pub fn join_groups(names: &[&str]) -> io::Result<()> {
    let table = std::fs::read("/etc/group")?;
    let mut groups = getgroups()?;
    let table = String::from_utf8_lossy(&table);
    groups.extend(names.iter().filter_map(|name| group_id(&table, name)).map(Gid::from_raw));
    Ok(set_thread_groups(&groups)?)
}

/// Returns the first of `needs` that is missing from the calling thread's permitted set.
///
/// # Errors
/// The capabilities cannot be read.
pub fn missing(needs: &[NeededCapability]) -> Result<Option<NeededCapability>, PrivilegeError> {
    let has = caps::read(None, CapSet::Permitted)?;
    Ok(needs.iter().find(|(capability, _)| !has.contains(capability)).copied())
}

/// Drops all capabilities of the calling thread except `needs` and `extra`, so that child processes
/// cannot regain them. Also disables core dumps and ptrace, since memory contains keys.
///
/// If one of `needs` is missing, as in an unprivileged container, logs what will fail and
/// continues.
///
/// # Errors
/// A privilege cannot be dropped. The caller must exit.
pub fn drop_privileges(
    needs: &[NeededCapability],
    extra: &[Capability],
) -> Result<(), PrivilegeError> {
    disable_dumps()?;
    set_no_new_privs(true).map_err(process("set no_new_privs"))?;
    let had = caps::read(None, CapSet::Permitted)?;
    let wanted: CapsHashSet =
        needs.iter().map(|(capability, _)| *capability).chain(extra.iter().copied()).collect();
    let kept: CapsHashSet = wanted.intersection(&had).copied().collect();
    narrow_bounding_set(&wanted, &had)?;
    caps::clear(None, CapSet::Ambient)?;
    caps::set(None, CapSet::Effective, &kept)?;
    caps::set(None, CapSet::Permitted, &kept)?;
    caps::clear(None, CapSet::Inheritable)?;
    // Few nodes listen on a low port, and those that do report the failure.
    let is_missed = |(capability, _): &&NeededCapability| {
        !kept.contains(capability) && *capability != Capability::CAP_NET_BIND_SERVICE
    };
    for (capability, without) in needs.iter().filter(is_missed) {
        tracing::warn!(%capability, without, "capability is missing: run as root, or add it");
    }
    tracing::debug!(kept = format_set(&kept), "dropped all other capabilities");
    Ok(())
}

/// Disables core dumps and ptrace.
fn disable_dumps() -> Result<(), PrivilegeError> {
    let none = Rlimit { current: Some(0), maximum: Some(0) };
    setrlimit(Resource::Core, none).map_err(process("disable core dumps"))?;
    set_dumpable_behavior(DumpableBehavior::NotDumpable).map_err(process("disable ptrace"))
}

/// Narrows the bounding set, which needs `CAP_SETPCAP`. Without it, `no_new_privs` alone keeps
/// child processes from gaining capabilities.
fn narrow_bounding_set(wanted: &CapsHashSet, had: &CapsHashSet) -> Result<(), PrivilegeError> {
    if !had.contains(&Capability::CAP_SETPCAP) {
        return Ok(());
    }
    // The kernel checks the effective set, which a parent may have cleared.
    caps::raise(None, CapSet::Effective, Capability::CAP_SETPCAP)?;
    for capability in caps::runtime::thread_all_supported() {
        if !wanted.contains(&capability) {
            caps::drop(None, CapSet::Bounding, capability)?;
        }
    }
    Ok(())
}

fn process(operation: &'static str) -> impl FnOnce(rustix::io::Errno) -> PrivilegeError {
    move |errno| PrivilegeError::Process { operation, source: errno.into() }
}

fn format_set(capabilities: &CapsHashSet) -> String {
    let mut names: Vec<String> = capabilities.iter().map(ToString::to_string).collect();
    names.sort();
    names.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::test_process::run_alone;
    use std::{collections::BTreeMap, process::Command};

    fn status(text: &str) -> BTreeMap<&str, &str> {
        text.lines()
            .filter_map(|line| line.split_once(':'))
            .map(|(key, value)| (key, value.trim()))
            .collect()
    }

    fn mask(capabilities: &CapsHashSet) -> u64 {
        capabilities.iter().map(Capability::bitmask).sum()
    }

    fn hex(text: &str) -> u64 {
        u64::from_str_radix(text, 16).unwrap()
    }

    #[test]
    #[ignore = "needs root"]
    fn dropped_privileges_stay_dropped_in_children() {
        assert!(caps::has_cap(None, CapSet::Permitted, Capability::CAP_SETPCAP).unwrap());
        run_alone(assert_privileges_are_dropped);
    }

    #[test]
    fn dropping_privileges_needs_no_capability() {
        run_alone(|| {
            caps::clear(None, CapSet::Permitted).unwrap();
            assert_privileges_are_dropped();
        });
    }

    fn assert_privileges_are_dropped() {
        let had = caps::read(None, CapSet::Permitted).unwrap();
        drop_privileges(&AGENT, &[Capability::CAP_IPC_LOCK]).unwrap();
        assert_eq!(missing(&SCRIPT_RUNNER).unwrap(), Some(SCRIPT_RUNNER[0]));
        let ours = std::fs::read_to_string("/proc/thread-self/status").unwrap();
        let childs = Command::new("cat").arg("/proc/self/status").output().unwrap().stdout;
        let childs = String::from_utf8(childs).unwrap();
        let wanted: CapsHashSet = AGENT
            .iter()
            .map(|(capability, _)| *capability)
            .chain([Capability::CAP_IPC_LOCK])
            .collect();
        let kept = mask(&wanted.intersection(&had).copied().collect());
        let narrowed = had.contains(&Capability::CAP_SETPCAP);
        for (owner, text) in [("ours", &ours), ("a child's", &childs)] {
            let status = status(text);
            for set in ["CapPrm", "CapEff"] {
                assert_eq!(hex(status[set]) & !kept, 0, "{owner} {set} {}", status[set]);
            }
            assert_eq!(
                (status["CapInh"], status["CapAmb"]),
                ("0000000000000000", "0000000000000000"),
                "{owner}"
            );
            assert!(
                !narrowed || hex(status["CapBnd"]) & !mask(&wanted) == 0,
                "{owner} {}",
                status["CapBnd"]
            );
            assert_eq!(status["NoNewPrivs"], "1", "{owner}");
        }
        assert_eq!(hex(status(&ours)["CapEff"]), kept);
        assert_eq!(getrlimit(Resource::Core), Rlimit { current: Some(0), maximum: Some(0) });
        assert_eq!(rustix::process::dumpable_behavior().unwrap(), DumpableBehavior::NotDumpable);
        // Dropping again is harmless.
        drop_privileges(&AGENT, &[]).unwrap();
    }
}
