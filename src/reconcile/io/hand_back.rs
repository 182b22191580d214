//! Gives the IPVS table to another program without interrupting it.

use super::{Owned, RestoreError, WithdrawError};
use crate::{claims::Claims, desired::Desired, plan::plan};
use lvs_kernel::{DataPlane, IpvsService, IpvsUse, ServiceKey, io::Linux};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    path::Path,
};

/// Like [`super::restore_kernel`], but leaves `services` in IPVS and `lo_vips` on `lo`, and no
/// longer claims them. No reconciler may be running.
pub async fn hand_back(
    data_dir: &Path,
    services: BTreeMap<ServiceKey, IpvsService>,
    lo_vips: BTreeSet<IpAddr>,
) -> Result<(), RestoreError> {
    let mut plane = Linux::open(data_dir)?;
    let mut owned = Owned::open(data_dir)?;
    let claims = owned.claims().clone();
    // First, so that a later `leave` removes nothing even if a step fails.
    owned.set(Claims::default())?;
    owned.record_for_boot(Default::default())?;
    let services = services.into_iter().filter(|(key, _)| claims.contains(key));
    let services = services.map(|(key, service)| (key, service.into())).collect();
    let observed = plane.observe(IpvsUse::IfLoaded).await?;
    let steps = plan(&Desired { services, lo_vips, ..Desired::default() }, &observed, &claims);
    let failures = plane.execute(&steps).await;
    if failures.is_empty() { Ok(()) } else { Err(WithdrawError::Steps(failures).into()) }
}
