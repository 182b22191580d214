//! Connects to the first working address of a host name.

use crate::delivery::error::SendError;
use lvs_health::Deadline;
use std::{net::SocketAddr, time::Duration};
use tokio::{
    net::lookup_host,
    time::{Instant, timeout_at},
};

/// An address gets at least this long, which covers one lost SYN.
const MIN_SHARE: Duration = Duration::from_secs(2);

/// Remembers the addresses that have failed, and tries them last.
#[derive(Default)]
pub(super) struct Dialer {
    /// The latest failure is last.
    failed: Vec<SocketAddr>,
    connected: Option<SocketAddr>,
}

impl Dialer {
    /// Resolves `host` and calls `open` for each address until one succeeds.
    pub(super) async fn connect<T, F: Future<Output = Result<T, String>>>(
        &mut self,
        (host, port): (&str, u16),
        deadline: Deadline,
        open: impl Fn(SocketAddr, Deadline) -> F,
    ) -> Result<T, SendError> {
        let resolved = timeout_at(deadline.until, lookup_host((host, port)))
            .await
            .unwrap_or_else(|late| Err(late.into()));
        let addresses = resolved
            .map_err(|error| SendError::Unreachable(format!("cannot resolve {host}: {error}")))?;
        self.connect_any(addresses.collect(), deadline, open).await
    }

    async fn connect_any<T, F: Future<Output = Result<T, String>>>(
        &mut self,
        mut addresses: Vec<SocketAddr>,
        deadline: Deadline,
        open: impl Fn(SocketAddr, Deadline) -> F,
    ) -> Result<T, SendError> {
        self.failed.retain(|address| addresses.contains(address));
        addresses.sort_by_key(|address| self.failed.iter().position(|failed| failed == address));
        let mut errors = Vec::new();
        for (tried, address) in addresses.iter().enumerate() {
            // An address that drops packets must leave time for the others.
            let left = deadline.until.saturating_duration_since(Instant::now());
            let share = (left / u32::try_from(addresses.len() - tried).unwrap_or(u32::MAX))
                .max(MIN_SHARE)
                .min(left);
            if share.is_zero() && tried > 0 {
                break;
            }
            self.connected = Some(*address);
            match open(*address, Deadline { until: Instant::now() + share, ..deadline }).await {
                Ok(connection) => return Ok(connection),
                Err(error) => errors.push(error),
            }
            self.demote();
        }
        errors.sort();
        errors.dedup();
        Err(SendError::Unreachable(errors.join("; ")))
    }

    /// Makes the next attempt try the last used address last.
    pub(super) fn demote(&mut self) {
        if let Some(address) = self.connected.take() {
            self.failed.retain(|failed| *failed != address);
            self.failed.push(address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn dead_addresses_are_skipped_and_then_tried_last() {
        let addresses: Vec<SocketAddr> =
            (1..=3).map(|port| ([127, 0, 0, 1], port).into()).collect();
        // The first drops packets, the second refuses.
        let open = |address: SocketAddr, deadline: Deadline| async move {
            if address.port() == 1 {
                tokio::time::sleep_until(deadline.until).await;
            }
            if address.port() == 3 { Ok(3) } else { Err("down".to_owned()) }
        };
        let mut dialer = Dialer::default();
        for seconds in [3, 0] {
            let start = Instant::now();
            assert_eq!(
                dialer
                    .connect_any(addresses.clone(), Deadline::after(Duration::from_secs(9)), open)
                    .await,
                Ok(3)
            );
            assert_eq!(start.elapsed().as_secs(), seconds);
        }
    }
}
