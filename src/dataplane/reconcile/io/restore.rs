//! Restores the kernel from the records in the data directory, for use when no reconciler is
//! running.

use super::Owned;
use crate::{
    kernel::{
        DataPlaneError,
        io::{Linux, address::AddressError},
    },
    reconcile::withdraw::{WithdrawError, withdraw},
};
use std::path::Path;

/// The kernel could not be fully restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The netlink socket could not be opened.
    #[error(transparent)]
    Open(#[from] AddressError),
    /// The record of the cluster's VIPs cannot be read.
    #[error(transparent)]
    Record(#[from] DataPlaneError),
    /// Some state remains in the kernel.
    #[error(transparent)]
    Incomplete(#[from] WithdrawError),
}

/// Removes the cluster's services and VIPs from the kernel and restores the sysctls. Returns the
/// number of changes. Safe to retry.
pub async fn restore_kernel(data_dir: &Path) -> Result<usize, RestoreError> {
    let (mut data_plane, mut owned) = (Linux::open(data_dir)?, Owned::open(data_dir)?);
    Ok(withdraw(&mut data_plane, &mut owned).await?)
}
