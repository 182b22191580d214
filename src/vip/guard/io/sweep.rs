//! Removes addresses that a previous guard may have left.

use super::vip_file::{self, Placed};
use lvs_kernel::io::{
    address::{AddressError, Addresses, LOOPBACK},
    delete_stale_virtual_links, fence, remove_stale_routing_entries,
};
use std::{io, path::Path};

#[derive(Debug, thiserror::Error)]
pub enum SweepError {
    #[error("cannot remove VIPs left by a previous run")]
    Addresses(#[from] AddressError),
    #[error(
        "cannot access guard-vips in the data directory, which lists VIPs left by a previous run"
    )]
    File(#[source] io::Error),
}

/// Removes every address with the agent's mark, and those in `recorded`. Skips `lo`, which belongs
/// to the real-server role. Returns the number of marked addresses.
///
/// # Errors
/// Returns the kernel's error. Safe to retry.
pub async fn sweep(addresses: &Addresses, recorded: &Placed) -> Result<usize, AddressError> {
    let marked = addresses.remove_marked().await?;
    delete_stale_virtual_links(addresses).await?;
    // Some routes outlive their address, because a real server still has the VIP on `lo`.
    remove_stale_routing_entries(addresses).await?;
    for found in &marked {
        tracing::info!(
            address = %found.address, interface = found.interface,
            "removed a VIP left by a previous run"
        );
    }
    // The record also covers kernels that cannot mark addresses.
    for (interface, address) in recorded.iter().filter(|(interface, _)| interface != LOOPBACK) {
        addresses.remove(interface, *address).await?;
    }
    Ok(marked.len())
}

/// Sweeps when no guard is running or about to start, and clears the record. The caller must hold
/// the data directory lock.
///
/// # Errors
/// Fails if anything may remain. Safe to retry.
pub async fn sweep_leftovers(data_dir: &Path) -> Result<usize, SweepError> {
    let recorded = vip_file::read(data_dir).map_err(SweepError::File)?;
    let swept = sweep(&Addresses::open()?, &recorded).await?;
    if vip_file::exists(data_dir) {
        fence::remove_stale_fence();
        vip_file::clear(data_dir).map_err(SweepError::File)?;
    }
    Ok(swept)
}

/// Leaves the VIPs of a killed guard to another program: removes the fence, and clears the record.
///
/// # Errors
/// Fails if the record remains. Safe to retry.
pub fn disown_vips(data_dir: &Path) -> Result<(), SweepError> {
    fence::remove_stale_fence();
    vip_file::clear(data_dir).map_err(SweepError::File)
}
