//! Batch address operations. Requests are pipelined, so many take little longer than one.

use super::{AddressError, Addresses, LeaseLifetime};
use futures_util::StreamExt as _;
use std::net::IpAddr;

/// The responses to this many requests easily fit the default receive buffer of 212,992 bytes
/// (`net.core.rmem_default`).
const MAX_IN_FLIGHT: usize = 32;
impl Addresses {
    /// Refreshes `kept` concurrently, then adds `new` one at a time, so that none is requested
    /// after a stall has outlasted the lease. Continues after errors. Returns the entries of `kept`
    /// that were missing, and the last error.
    pub async fn install_all_for<'a>(
        &self,
        kept: impl IntoIterator<Item = (&'a str, IpAddr)>,
        new: impl IntoIterator<Item = (&'a str, IpAddr)>,
        lease: LeaseLifetime,
    ) -> (Vec<(&'a str, IpAddr)>, Result<(), AddressError>) {
        let refreshes = kept.into_iter().map(|(interface, address)| async move {
            let was_present = self.refresh_for(interface, address, lease).await?;
            Ok((!was_present).then_some((interface, address)))
        });
        let results: Vec<_> =
            futures_util::stream::iter(refreshes).buffer_unordered(MAX_IN_FLIGHT).collect().await;
        let (mut missing, mut failed) = (Vec::new(), Ok(()));
        for result in results {
            match result {
                Ok(place) => missing.extend(place),
                Err(error) => failed = Err(error),
            }
        }
        for (interface, address) in new {
            if let Err(error) = self.install_for(interface, address, lease).await {
                failed = Err(error);
            }
        }
        (missing, failed)
    }

    /// Removes the addresses concurrently. Tries all of them and returns the first error.
    pub async fn remove_all(
        &self,
        places: impl IntoIterator<Item = (&str, IpAddr)>,
    ) -> Result<(), AddressError> {
        let removals =
            places.into_iter().map(|(interface, address)| self.remove(interface, address));
        let results: Vec<_> =
            futures_util::stream::iter(removals).buffer_unordered(MAX_IN_FLIGHT).collect().await;
        results.into_iter().collect()
    }
}
