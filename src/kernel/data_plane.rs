//! The [`DataPlane`] trait: reads kernel state and executes steps.

use super::{
    ipvs::{hash_order::HashedServices, listing::Connection},
    state::{DestKey, IpvsService, KernelState, ServiceKey},
    step::{IpvsStep, KernelStep},
    sysctls::settings::Setting,
};
use lvs_base::io::durable::FileIoError;
use lvs_model::MODULE_PACKAGES;
use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    io,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

/// An error while reading kernel state.
#[derive(Debug, thiserror::Error)]
pub enum DataPlaneError {
    /// `ip_vs` is neither loaded nor loadable.
    #[error(
        "IPVS is not available and `modprobe ip_vs` failed ({modprobe}): install the \
         kernel modules ({packages}), or remove the `director` role from this node's \
         agent.toml",
        packages = MODULE_PACKAGES
    )]
    NoIpvs {
        /// The output of modprobe.
        modprobe: String,
    },
    #[error(
        "IPVS requires CAP_NET_ADMIN on the host: run a director as root, and not in a user \
         namespace such as an unprivileged container"
    )]
    NotPermitted,
    #[error("netlink: cannot {action}")]
    Netlink {
        action: &'static str,
        #[source]
        source: io::Error,
    },
    #[error("netlink: timed out after {0:?} while trying to {1}")]
    Timeout(Duration, &'static str),
    #[error("netlink: malformed response: {0}")]
    Malformed(&'static str),
    #[error("the IPVS tables changed during each of {0} attempts to read them")]
    KeptChanging(u32),
    /// I/O error on a state file or a file under /proc.
    #[error("cannot {action} {path}")]
    File {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("/proc/sys is read-only: set it on the host, or make /proc/sys writable here")]
    ReadOnlySysctls,
    #[error("cannot read the addresses on lo")]
    Addresses(#[source] super::addresses::error::AddressError),
    /// An interface could not be created, or set up or down.
    #[error(transparent)]
    Interface(super::addresses::error::AddressError),
    #[error(
        "cannot decapsulate GUE without the kernel module `fou`: load it with \
         `modprobe fou`, and run `lvs-agent configure` to load it at boot; if it is \
         missing, install the kernel modules ({packages})",
        packages = MODULE_PACKAGES
    )]
    NoFou,
}

impl From<FileIoError> for DataPlaneError {
    fn from(fault: FileIoError) -> Self {
        let FileIoError { operation: action, path, source } = fault;
        DataPlaneError::File { action, path, source }
    }
}

/// The reason why a step failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StepError {
    /// The kernel rejected the step.
    #[error("{explanation} (errno {errno})")]
    Refused {
        /// Positive error number.
        errno: i32,
        /// The meaning of `errno` for this step, plus the kernel's extended error text if any.
        explanation: String,
    },
    /// The response was lost or timed out. Only reading the kernel again shows whether the step
    /// took effect.
    #[error("no response from the kernel: {0}")]
    NoResponse(String),
    /// A prerequisite step failed.
    #[error("skipped because an earlier step failed: {0}")]
    Skipped(String),
    /// A non-IPVS step failed, such as a file write or an address change.
    #[error("{0}")]
    Failed(String),
}

/// A failed step and its error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot {step}: {error}")]
pub struct StepFailure {
    pub step: KernelStep,
    pub error: StepError,
}

impl StepFailure {
    /// Describes the first failure and counts the rest.
    pub fn summary(failures: &[Self]) -> String {
        match failures {
            [] => "nothing failed".to_owned(),
            [only] => only.to_string(),
            [first, more @ ..] => format!("{first}, and {} more steps failed", more.len()),
        }
    }

    /// Those of `steps` that did not fail. `failures` must be in step order.
    pub(crate) fn successful<'a>(
        steps: &'a [&'a IpvsStep],
        failures: &'a [Self],
    ) -> impl Iterator<Item = &'a IpvsStep> {
        let mut failures = failures.iter().peekable();
        let steps = steps.iter().copied();
        steps.filter(move |step| failures.next_if(|one| one.step.ipvs() == Some(*step)).is_none())
    }

    /// Returns true if this failure suggests that the cached `tables` are stale: a cached entry was
    /// missing, an uncached one existed, or the outcome is unknown.
    pub(crate) fn invalidates_cache(&self, tables: &BTreeMap<ServiceKey, IpvsService>) -> bool {
        let Some(step) = self.step.ipvs() else { return false };
        let StepError::Refused { errno, .. } = &self.error else { return true };
        match (step, *errno) {
            (_, libc::EEXIST) => true,
            (_, libc::ESRCH) => tables.contains_key(step.service()),
            // Only for destinations: for a service, ENOENT means a missing scheduler.
            (IpvsStep::EditDest(..), libc::ENOENT) => true,
            // Removal takes two requests, and the first may have succeeded.
            (IpvsStep::RemoveDest(..), _) => true,
            _ => false,
        }
    }
}

/// Tells [`DataPlane::observe`] whether to load IPVS and how much to read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IpvsUse {
    /// For directors: load IPVS, and fail if that is impossible.
    Required,
    /// For other nodes: do not load IPVS, and report no services if it is not loaded.
    IfLoaded,
    /// Like `IfLoaded`, but skip the destinations, which is much faster. For a node that is about
    /// to remove all its services.
    ToRemove,
}

/// The result of [`DataPlane::check_drift`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DriftCheck {
    /// The kernel matches the cache.
    Unchanged,
    /// Another program may have changed the kernel. The cache has been updated, so
    /// [`DataPlane::observe_cached`] returns the new state.
    Changed,
    /// The cache is unusable. Call [`DataPlane::observe`].
    Unknown,
}

/// A sorry server that has left a TCP service.
pub struct FormerSorry {
    pub service: SocketAddr,
    pub address: IpAddr,
    /// The service's servers on the same port.
    pub pool: Vec<IpAddr>,
}

/// Read and write access to a kernel's LVS state.
pub trait DataPlane: Send + 'static {
    /// Reads the full state. Cancel-safe.
    fn observe(
        &mut self,
        ipvs: IpvsUse,
    ) -> impl Future<Output = Result<KernelState, DataPlaneError>> + Send;

    /// Like `observe`, but may return the last state read, updated with the steps executed since.
    /// Large tables are slow to read. Cancel-safe.
    fn observe_cached(
        &mut self,
        ipvs: IpvsUse,
    ) -> impl Future<Output = Result<KernelState, DataPlaneError>> + Send {
        self.observe(ipvs)
    }

    /// Compares the kernel with the cached state. Much cheaper than [`DataPlane::observe`], because
    /// it reads only what changed. Drift that one call misses is found within the next forty.
    /// Cancel-safe: the next call finds again whatever a cancelled one found.
    fn check_drift(&mut self) -> impl Future<Output = DriftCheck> + Send;

    /// Waits until another program may have removed something that connections cannot do without
    /// until the next regular drift check. Cancel-safe.
    fn urgent_drift(&mut self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    /// Names the settings that the agent needs. The values of others may be a few seconds old.
    fn watch_settings(&mut self, _needed: &[Setting]) {}

    /// Executes the steps in order, continues after failures, and returns the failed steps. Skips
    /// steps whose prerequisite failed (see [`KernelStep::depends_on`]). Not cancel-safe, but every
    /// wait has a deadline.
    fn execute(&mut self, steps: &[KernelStep]) -> impl Future<Output = Vec<StepFailure>> + Send;

    /// Makes the hash tables of these services independent of the order in which this director
    /// added their destinations. Changes nothing that [`DataPlane::observe`] reports. Not
    /// cancel-safe.
    fn normalize_hash_order(
        &mut self,
        _hashed: &HashedServices,
    ) -> impl Future<Output = Result<(), StepError>> + Send {
        async { Ok(()) }
    }

    /// The UDP flows to these servers, as far as a brief look at the connection table finds them.
    fn udp_flows(
        &mut self,
        _servers: BTreeSet<IpAddr>,
    ) -> impl Future<Output = Vec<Connection>> + Send {
        async { Vec::new() }
    }

    /// Ends the connections of these destinations, and leaves the destinations as they were.
    fn end_connections(
        &mut self,
        _dests: &[(ServiceKey, DestKey)],
    ) -> impl Future<Output = Vec<StepFailure>> + Send {
        async { Vec::new() }
    }

    /// Ends the connections of those sorry servers that are this machine. If it is in the pool too,
    /// the same program serves both, and keeps its clients.
    fn end_sorry_connections(
        &mut self,
        _former: Vec<FormerSorry>,
    ) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Ends the TCP connections that this machine has accepted at these VIPs and ports.
    fn end_local_connections(
        &mut self,
        _services: BTreeSet<SocketAddr>,
    ) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Describes harm to clients that executed steps have left behind, and that
    /// [`DataPlane::observe`] cannot see.
    fn hidden_fault(&self) -> Option<String>;
}

/// Returns a `Skipped` failure for `step` if it depends on one of `failures`.
pub(crate) fn skipped_after(step: &KernelStep, failures: &[StepFailure]) -> Option<StepFailure> {
    failures.iter().find(|failure| step.depends_on(&failure.step)).map(|failure| StepFailure {
        step: step.clone(),
        error: StepError::Skipped(failure.step.to_string()),
    })
}
