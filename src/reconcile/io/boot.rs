//! Puts a real server's VIPs on `lo` at boot, before the programs that bind them start.

use super::{BootRecord, Owned};
use crate::{claims::Claims, desired::Desired, plan::plan};
use lvs_kernel::{
    AddressStep, DataPlane, DataPlaneError, IpvsUse, KernelStep, SettingStep, StepFailure,
    io::{Linux, address::AddressError},
    sysctls::settings::{ARP_SILENCE, refuse_calls},
};
use std::path::Path;

/// The VIPs are not all on `lo`.
#[derive(Debug, thiserror::Error)]
pub enum BootError {
    #[error(transparent)]
    Open(#[from] AddressError),
    #[error(transparent)]
    Read(#[from] DataPlaneError),
    #[error("{}", StepFailure::summary(.0))]
    Steps(Vec<StepFailure>),
}

/// Suppresses ARP and adds the VIPs that this node last served. It removes nothing. If they are out
/// of date, the agent corrects that once it has the configuration.
pub async fn add_recorded_vips(data_dir: &Path) -> Result<(), BootError> {
    let mut owned = Owned::open(data_dir)?;
    let BootRecord { lo_vips, refused } = owned.for_boot().clone();
    if lo_vips.is_empty() {
        return Ok(());
    }
    let mut plane = Linux::open(data_dir)?;
    let observed = plane.observe(IpvsUse::ToRemove).await?;
    let added_to_lo = &lo_vips - &observed.lo_addresses;
    let claims = Claims { vips: lo_vips.clone(), added_to_lo, ..Claims::default() };
    owned.set(owned.claims().union(&claims))?;
    // While it was down, another server may have become the primary.
    let is_boot = observed.lo_addresses.is_disjoint(&lo_vips);
    let refusal = refuse_calls(&refused).filter(|_| is_boot);
    let settings = ARP_SILENCE.iter().cloned().chain(refusal).collect();
    let desired = Desired { lo_vips, settings, ..Desired::default() };
    let mut steps = plan(&desired, &observed, &Claims::default());
    steps.retain(|step| {
        matches!(
            step,
            KernelStep::Setting(SettingStep::Set(..)) | KernelStep::Address(AddressStep::Add(_))
        )
    });
    let failures = plane.execute(&steps).await;
    if failures.is_empty() { Ok(()) } else { Err(BootError::Steps(failures)) }
}
