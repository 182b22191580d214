//! Counts the open connections in this machine's IPVS.

use super::open::{OpenConnections, OpenCount};
use lvs_base::{
    clock::{BootClock, Clock},
    tasks::blocking,
};
use lvs_kernel::{DataPlaneError, io::visit_connections};
use lvs_model::VipName;
use std::{collections::BTreeMap, ops::ControlFlow, time::Duration};
use tokio_util::sync::CancellationToken;

/// Kernels before 6.13 take a minute to list 100,000 connections, newer ones 0.1 s. A count is not
/// worth a long wait.
const TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
pub enum CountError {
    #[error(transparent)]
    Table(#[from] DataPlaneError),
    #[error("the kernel takes longer than {} s to list its connections", TIMEOUT.as_secs())]
    TooSlow,
}

/// Counts on another thread. Fails if the table cannot be read in time.
pub async fn open_connections(
    mut count: OpenCount,
) -> Result<BTreeMap<VipName, OpenConnections>, CountError> {
    let scan = move || {
        let until = BootClock.now() + TIMEOUT;
        let pass = visit_connections(until, &CancellationToken::new(), |connection| {
            count.add(&connection);
            ControlFlow::Continue(())
        })?;
        if pass.is_complete() { Ok(count.into_groups()) } else { Err(CountError::TooSlow) }
    };
    blocking(scan).await
}
