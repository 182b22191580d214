//! Removes all of the cluster's state from a node's kernel.

use super::Owned;
use crate::{claims::Claims, desired::Desired, plan::plan};
use lvs_kernel::{
    DataPlane, DataPlaneError, IpvsUse, StepFailure,
    io::{
        Ipvs, Linux, RefusalTables,
        address::{AddressError, Addresses},
        delete_bgp_links,
    },
};
use std::path::Path;
use tracing::info;

/// The withdrawal is incomplete.
#[derive(Debug, thiserror::Error)]
pub enum WithdrawError {
    #[error("cannot read the kernel state to remove")]
    Observe(#[from] DataPlaneError),
    #[error(
        "could not remove {} of the agent's kernel entries: {}",
        .0.len(),
        StepFailure::summary(.0)
    )]
    Steps(Vec<StepFailure>),
}

/// Removes the cluster's services and VIPs and restores the sysctls, for a node that leaves or is
/// withdrawn. Foreign state stays. Returns the number of steps. Safe to retry.
pub async fn withdraw<P: DataPlane>(
    plane: &mut P,
    owned: &mut Owned,
) -> Result<usize, WithdrawError> {
    let observed = plane.observe(IpvsUse::ToRemove).await?;
    let steps = plan(&Desired::default(), &observed, owned.claims());
    let failures = plane.execute(&steps).await;
    if !failures.is_empty() {
        return Err(WithdrawError::Steps(failures));
    }
    info!(steps = steps.len(), "removed the cluster's services and VIPs from the kernel");
    owned.set(Claims::default())?;
    Ok(steps.len())
}

/// The kernel could not be fully restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The netlink socket could not be opened, or a link could not be deleted.
    #[error(transparent)]
    Open(#[from] AddressError),
    /// The record of the cluster's VIPs cannot be read.
    #[error(transparent)]
    Record(#[from] DataPlaneError),
    /// Some state remains in the kernel.
    #[error(transparent)]
    Incomplete(#[from] WithdrawError),
}

/// Runs [`withdraw`] from the records in the data directory, for use when no reconciler is running.
pub async fn restore_kernel(data_dir: &Path) -> Result<usize, RestoreError> {
    delete_bgp_links(&Addresses::open()?).await?;
    // Without an agent they have no effect, so a kernel without nftables is no error.
    RefusalTables::remove().ok();
    // They must not outlast the services, and a killed agent leaves them behind.
    Ipvs::default().stop_private_daemons().await.ok();
    let mut data_plane = Linux::open(data_dir)?;
    let mut owned = Owned::open(data_dir)?;
    Ok(withdraw(&mut data_plane, &mut owned).await?)
}
