//! The trait [`DataPlane`]: reads the kernel, and carries out steps in it.

use super::{
    hash_order::HashedServices,
    state::{IpvsService, KernelState, ServiceKey},
    step::{IpvsStep, Step},
};
use crate::{base::io::durable::FileFault, model::network::MODULE_PACKAGES};
use std::{collections::BTreeMap, future::Future, io, path::PathBuf, time::Duration};

/// Why the kernel could not be read.
#[derive(Debug, thiserror::Error)]
pub enum DataPlaneError {
    /// `ip_vs` is neither loaded nor loadable.
    #[error(
        "this kernel has no IPVS, and `modprobe ip_vs` did not help ({modprobe}): install the kernel's modules ({packages}), \
         or take the role `director` out of this node's agent.toml",
        packages = MODULE_PACKAGES
    )]
    NoIpvs {
        /// The result of modprobe.
        modprobe: String,
    },
    /// Not enough privilege.
    #[error("IPVS needs CAP_NET_ADMIN in this network namespace: run the agent as root")]
    NotPermitted,
    /// A netlink socket failed.
    #[error("netlink: cannot {doing}")]
    Netlink {
        /// What was tried.
        doing: &'static str,
        /// Why it failed.
        #[source]
        source: io::Error,
    },
    /// The kernel did not answer.
    #[error("netlink: no answer within {0:?} while waiting to {1}")]
    Deadline(Duration, &'static str),
    /// The kernel's answer could not be decoded.
    #[error("netlink: malformed answer: {0}")]
    Malformed(&'static str),
    /// The tables changed under every attempt to read them.
    #[error("the IPVS tables changed during each of {0} attempts to read them")]
    Unsteady(u32),
    /// A file of the agent, or a file below /proc, failed.
    #[error("cannot {doing} {path}")]
    File {
        /// What was tried.
        doing: &'static str,
        /// The file.
        path: PathBuf,
        /// Why it failed.
        #[source]
        source: io::Error,
    },
    /// The addresses on `lo` could not be read.
    #[error("cannot read the addresses on lo")]
    Addresses(#[source] super::io::address::AddressError),
    /// An interface could not be made, set up or set down.
    #[error(transparent)]
    Interface(super::io::address::AddressError),
    /// Nothing takes packets out of GUE.
    #[error(
        "cannot take packets out of GUE without the kernel module `fou`: `modprobe fou` loads it, and `lvs-agent configure` has it loaded at each boot; \
         where there is none, install the kernel's modules ({packages})",
        packages = MODULE_PACKAGES
    )]
    NoFou,
}

impl From<FileFault> for DataPlaneError {
    fn from(fault: FileFault) -> Self {
        let FileFault { doing, path, source } = fault;
        DataPlaneError::File { doing, path, source }
    }
}

/// Why one step was not done.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StepError {
    /// The kernel refused.
    #[error("{explained} (errno {errno})")]
    Refused {
        /// Its error number, positive.
        errno: i32,
        /// What the number means for this step, with the kernel's own text if it gave one.
        explained: String,
    },
    /// The kernel's answer was lost or did not come in time. The step may be done or not; reading the kernel again shows it.
    #[error("no answer from the kernel: {0}")]
    Unanswered(String),
    /// A step that it depends on failed before.
    #[error("not tried, because this failed: {0}")]
    Voided(String),
    /// A step that is not one of IPVS failed: a file, an address.
    #[error("{0}")]
    Failed(String),
}

/// A step that was not done.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot {step}: {error}")]
pub struct StepFailure {
    /// The step.
    pub step: Step,
    /// Why it was not done.
    pub error: StepError,
}

impl StepFailure {
    /// The first of them, and how many more there are.
    pub fn summary(failures: &[Self]) -> String {
        match failures {
            [] => "nothing failed".to_owned(),
            [only] => only.to_string(),
            [first, more @ ..] => format!("{first}, and {} more steps failed", more.len()),
        }
    }

    /// Whether a kernel that was taken to have these IPVS tables may have others: it did not find what is in them, found what is not, or did not say what it has done.
    pub(crate) fn casts_doubt_on(&self, tables: &BTreeMap<ServiceKey, IpvsService>) -> bool {
        let Some(step) = self.step.ipvs() else { return false };
        let StepError::Refused { errno, .. } = &self.error else { return true };
        match (step, *errno) {
            (_, libc::EEXIST) => true,
            (_, libc::ESRCH) => tables.contains_key(step.service()),
            // With the same number it refuses a service whose scheduler it lacks.
            (IpvsStep::EditDest(..), libc::ENOENT) => true,
            // That takes two requests, of which it may have done one.
            (IpvsStep::RemoveDest(..), _) => true,
            _ => false,
        }
    }
}

/// What [`DataPlane::observe`] does where IPVS is not loaded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IpvsUse {
    /// On a director: it loads IPVS, and fails if that is not possible.
    Required,
    /// On any other node: it does not load IPVS, and finds no services.
    IfLoaded,
    /// On a node whose services are all to go: the same, and where IPVS is loaded it finds services without their destinations, which go with them. That takes a
    /// fraction of the time.
    ToRemove,
}

/// What [`DataPlane::look_quickly`] has found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum QuickLook {
    /// The kernel is as it was known to be.
    Same,
    /// Somebody else may have changed it. What it is now is known, so that [`DataPlane::recall`] tells it.
    Changed,
    /// Only [`DataPlane::observe`] tells what the kernel has.
    Unknown,
}

/// A kernel that can be read and changed.
pub trait DataPlane: Send + 'static {
    /// Reads everything. Cancel-safe: reading changes nothing.
    fn observe(&mut self, ipvs: IpvsUse) -> impl Future<Output = Result<KernelState, DataPlaneError>> + Send;

    /// The same, but it may be what the kernel had when it was last read, with all that was done by [`DataPlane::execute`] since. Large tables take long to
    /// read. Cancel-safe.
    fn recall(&mut self, ipvs: IpvsUse) -> impl Future<Output = Result<KernelState, DataPlaneError>> + Send {
        self.observe(ipvs)
    }

    /// Whether the kernel is as it was last read, with all that was done by [`DataPlane::execute`] since. That costs a fraction of what
    /// [`DataPlane::observe`] does: only what has changed is read. What one look misses is seen by one of the next forty. Cancel-safe: what a look
    /// found that was broken off, the next one finds again.
    fn look_quickly(&mut self) -> impl Future<Output = QuickLook> + Send;

    /// Carries out the steps in the given order, goes on after failures, and returns the steps that were not done. A step that depends on a failed one
    /// (see [`Step::is_voided_by`]) is not tried. Not cancel-safe: let it finish, its waits have deadlines.
    fn execute(&mut self, steps: &[Step]) -> impl Future<Output = Vec<StepFailure>> + Send;

    /// Makes the hash tables of these services independent of this director's history; see
    /// [`hash_order`](super::hash_order). It changes nothing that [`DataPlane::observe`] reports.
    /// Not cancel-safe.
    fn settle_hashing(&mut self, _hashed: &HashedServices) -> impl Future<Output = Result<(), StepError>> + Send {
        async { Ok(()) }
    }
}

/// The failure, if there is one, that voids `step`.
pub(crate) fn voided(step: &Step, failures: &[StepFailure]) -> Option<StepFailure> {
    failures
        .iter()
        .find(|failure| step.is_voided_by(&failure.step))
        .map(|failure| StepFailure { step: step.clone(), error: StepError::Voided(failure.step.to_string()) })
}
