//! Keeps the kernel's fence up to date, and carries on without it if nftables is unavailable.

use super::renewal::{RenewalError, Renewer};
use crate::{
    fence::{
        Closed, Families, FenceChange, FenceState, Packets, RenewalHook, tables::tables, wire,
        wire::Lease,
    },
    nftables::{Batch, NftError, NftSocket, uapi::GET_RULE},
};
use lvs_base::{
    clock::{BootClock, BootInstant, Clock},
    errors::with_sources,
    repeats::LogThrottle,
};
use std::{error::Error, net::IpAddr, time::Duration};

/// Retry interval after the kernel has refused. Each attempt may trigger a module search.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// A signal can interrupt a transaction, and a concurrent transaction can force a retry.
const ATTEMPTS: u32 = 4;
/// The kernel counts timeouts from the commit. A renewal transaction that took longer than this is
/// repeated, so that the fence does not stay open past the lease.
const MAX_COMMIT_DELAY: Duration = Duration::from_millis(10);

/// The fence of this network namespace, and how it is currently renewed.
///
/// ```text
///            first VIP              packets fail even after a rebuild
///  Unused ─────────────▶ Packets ─────────────────────────────────────▶ Transactions
///                         ▲  │   ◀───────────────────────────────────────    │
///                         │  │      packets work again (tried every 10 s)    │
///        retry after 10 s │  ▼ a transaction fails                           │
///                        Disabled ◀──────────────────────────────────────────┘
/// ```
/// `in_use`, `fallback` and `failure` hold the state. A successful retry resumes the previous way
/// of renewing, and [`Fence::remove`] returns to `Unused`.
#[derive(Default)]
pub struct Fence {
    socket: Option<NftSocket>,
    state: FenceState,
    /// Renewal packets carry it. Each change draws a new one, so a saved ruleset that is loaded
    /// later rejects renewals and is replaced.
    secret: u64,
    renewer: Option<Renewer>,
    /// Set while the kernel has no fence.
    failure: Option<FenceFailure>,
    /// Set while renewals use transactions instead of packets.
    fallback: Option<FenceFailure>,
    /// True once this node may hold VIPs. Other nodes never touch nftables.
    in_use: bool,
    /// Throttles the warning that the tables are rebuilt.
    rebuild_log: LogThrottle,
}

#[derive(Debug, thiserror::Error)]
#[error("the table is missing or has rules from a saved ruleset")]
struct NotOurs;

struct FenceFailure {
    reason: String,
    retry_at: BootInstant,
}

impl Fence {
    /// Opens the fence for a VIP under a lease that ends at `until`. The kernel will have expired
    /// the address by `guarded_until`. Takes effect at the next [`Fence::sync`].
    pub fn open(
        &mut self,
        vip: IpAddr,
        until: BootInstant,
        guarded_until: BootInstant,
        packets: Packets,
    ) {
        self.in_use = true;
        self.state.open(vip, until, guarded_until, packets, BootClock.now());
    }

    /// Sets the earliest lease end of all open VIPs. Takes effect at the next [`Fence::sync`].
    pub fn renew(&mut self, until: BootInstant) {
        self.state.renew(until, BootClock.now());
    }

    /// Blocks a released VIP that may still be configured. Takes effect at the next
    /// [`Fence::sync`].
    pub fn close(&mut self, vip: IpAddr, closed: Closed) {
        self.state.close(vip, closed);
    }

    /// Forgets a VIP that is on no interface. Takes effect at the next [`Fence::sync`].
    pub fn forget(&mut self, vip: IpAddr) {
        self.state.forget(vip);
    }

    /// The reason why there is no fence, in one line.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_ref().map(|failure| failure.reason.as_str())
    }

    /// The reason why renewals use transactions instead of packets, in one line.
    pub fn fallback(&self) -> Option<&str> {
        self.fallback
            .as_ref()
            .filter(|_| !self.state.is_empty())
            .map(|fallback| fallback.reason.as_str())
    }

    /// Brings the kernel up to date and rebuilds missing tables. A failure is logged, and leaves
    /// address lifetimes as the only protection.
    pub fn sync(&mut self) {
        let now = BootClock.now();
        if !self.in_use || self.failure.as_ref().is_some_and(|failure| now < failure.retry_at) {
            return;
        }
        match self.try_sync(now) {
            Ok(()) => {
                if self.failure.take().is_some() {
                    tracing::info!("nftables fence is working again");
                }
            }
            Err(error) => self.disable(&error, now),
        }
    }

    /// Removes the tables if this instance created them. All VIPs must already be removed.
    pub fn remove(&mut self) {
        if std::mem::take(&mut self.in_use) {
            remove_stale_fence();
        }
        *self = Self::default();
    }

    fn try_sync(&mut self, now: BootInstant) -> Result<(), NftError> {
        self.state.sweep(now);
        if self.state.is_installed() && self.is_overwritten() {
            self.log_rebuild(&NotOurs);
            self.state.mark_lost();
        }
        self.update_tables()?;
        if !self.state.needs_renewal() {
            return Ok(());
        }
        match &self.fallback {
            None => self.renew_or_fall_back()?,
            Some(fallback) => {
                let retries = now >= fallback.retry_at;
                self.renew_by_transaction()?;
                if retries {
                    let result = self.renew_by_packets();
                    self.set_fallback(result.err());
                }
            }
        }
        self.state.renewed(now);
        Ok(())
    }

    /// Detects a saved ruleset that was loaded over the tables, or in their place. Renewals may
    /// still work, but a stale element in `closed` would block a VIP for good.
    fn is_overwritten(&mut self) -> bool {
        let Ok(mut socket) = self.socket.take().map_or_else(NftSocket::open, Ok) else {
            return false;
        };
        let table = tables(Families::V4)[0];
        let secret = table.secret(self.secret);
        let mut has_secret = Vec::new();
        let listed = socket.list(GET_RULE, table.family(), &wire::control_query(table), |rule| {
            has_secret.push(rule.windows(secret.len()).any(|bytes| bytes == secret));
            Ok(())
        });
        self.socket = listed.is_ok().then_some(socket);
        listed.is_ok() && has_secret != [true]
    }

    /// The likely cause of a failed renewal is that a firewall has flushed the tables.
    fn renew_or_fall_back(&mut self) -> Result<(), NftError> {
        let Err(first) = self.renew_by_packets() else { return Ok(()) };
        self.state.mark_lost();
        self.update_tables()?;
        match self.renew_by_packets() {
            Ok(()) => self.log_rebuild(&first),
            Err(error) => {
                self.set_fallback(Some(error));
                self.renew_by_transaction()?;
            }
        }
        Ok(())
    }

    /// Moves the hook in front of the firewall, for good, once IP packets fail to reach it.
    fn renew_by_packets(&mut self) -> Result<(), RenewalError> {
        let is_behind_firewall = self.state.layout().renewal_hook == RenewalHook::AfterIpvs;
        match self.send_renewals() {
            // A flush just before the renewal says nothing about the firewall.
            Err(error) if is_behind_firewall && error.concerns_ip() && !self.is_overwritten() => {
                self.state.set_renewal_hook(RenewalHook::BeforeFirewall);
                self.update_tables()?;
                let result = self.send_renewals();
                tracing::info!(
                    error = %with_sources(&error),
                    "renewals of the fence do not cross lo, moving their chain to the output hook"
                );
                result
            }
            result => result,
        }
    }

    fn send_renewals(&mut self) -> Result<(), RenewalError> {
        let mut renewer = self.renewer.take().map_or_else(Renewer::open, Ok)?;
        let result = renewer.renew(self.state.layout(), self.secret, self.state.lease_end());
        // After a failed query, a stale response may be waiting in the socket.
        if !matches!(result, Err(RenewalError::Query(_))) {
            self.renewer = Some(renewer);
        }
        result
    }

    fn renew_by_transaction(&mut self) -> Result<(), NftError> {
        for attempt in 1..=ATTEMPTS {
            let layout = self.state.layout();
            let lease = self.lease();
            match self.commit(|first| wire::renew(layout, lease, first)) {
                Ok(()) if BootClock.now() - lease.now > MAX_COMMIT_DELAY => (),
                Ok(()) => break,
                Err(error) if attempt == ATTEMPTS => return Err(error),
                Err(error) if is_transient(&error) => (),
                Err(error) => {
                    self.log_rebuild(&error);
                    self.state.mark_lost();
                    self.update_tables()?;
                }
            }
        }
        Ok(())
    }

    /// Commits a transaction if a VIP was added or removed, or if the tables are lost.
    fn update_tables(&mut self) -> Result<(), NftError> {
        let mut attempts = 0;
        while let Some(change) = self.state.change() {
            attempts += 1;
            let layout = self.state.layout();
            let secret = rand::random();
            let lease = self.lease();
            let contents = self.state.contents();
            let batch = |first| wire::change(&change, &contents, layout, secret, lease, first);
            match self.commit(batch) {
                Ok(()) => {
                    self.secret = secret;
                    break;
                }
                Err(error) if attempts >= ATTEMPTS => return Err(error),
                Err(error) if is_transient(&error) => (),
                Err(error) if matches!(change, FenceChange::Edit { .. }) => {
                    self.log_rebuild(&error);
                    self.state.mark_lost();
                }
                Err(error) => return Err(error),
            }
        }
        self.state.mark_applied();
        Ok(())
    }

    fn lease(&self) -> Lease {
        Lease { until: self.state.lease_end(), now: BootClock.now() }
    }

    fn log_rebuild(&mut self, cause: &(dyn Error + 'static)) {
        if let Some(times) = self.rebuild_log.due(BootClock.now()) {
            // Only the cause may blame another program: a stall of this machine also fails a renewal.
            tracing::warn!(error = %with_sources(cause), times, "rebuilding nftables table lvs-agent");
        }
    }

    fn set_fallback(&mut self, cause: Option<RenewalError>) {
        let fallback = cause.map(|error| FenceFailure {
            reason: with_sources(&error),
            retry_at: BootClock.now() + RETRY_INTERVAL,
        });
        match (&self.fallback, &fallback) {
            (None, Some(FenceFailure { reason, .. })) => {
                tracing::warn!(error = reason, "renewing the fence by nftables transactions")
            }
            (Some(_), None) => tracing::info!("renewing the fence by packets again"),
            (None, None) | (Some(_), Some(_)) => (),
        }
        self.fallback = fallback;
    }

    /// Disables the fence: one that cannot be opened must not stay closed.
    fn disable(&mut self, error: &NftError, now: BootInstant) {
        let reason = with_sources(error);
        self.state.mark_lost();
        let removed = remove_all(|make| self.commit(make)).is_ok();
        if self.failure.as_ref().is_none_or(|failure| failure.reason != reason) {
            tracing::warn!(
                error = reason,
                removed,
                "nftables fence is unavailable; VIPs expire only by address lifetime, in \
                 whole seconds"
            );
        }
        self.failure = Some(FenceFailure { reason, retry_at: now + RETRY_INTERVAL });
    }

    /// Discards the socket after an ambiguous response.
    fn commit(&mut self, make: impl FnOnce(u32) -> Batch) -> Result<(), NftError> {
        let mut socket = match self.socket.take() {
            Some(socket) => socket,
            None => NftSocket::open()?,
        };
        let result = socket.commit(make);
        if matches!(result, Ok(()) | Err(NftError::Refused(..))) {
            self.socket = Some(socket);
        }
        result
    }
}

fn is_transient(error: &NftError) -> bool {
    matches!(error.errno(), Some(libc::EINTR | libc::EAGAIN))
}

/// Removes the tables left by a previous guard. Call it after removing that guard's VIPs. If it
/// fails, the set elements expire on their own.
pub fn remove_stale_fence() {
    if let Err(error) =
        NftSocket::open().and_then(|mut socket| remove_all(|make| socket.commit(make)))
    {
        tracing::debug!(error = %with_sources(&error), "cannot remove the nftables fence");
    }
}

/// Removes all tables, or only the IPv4 ones if the kernel has no IPv6 support.
fn remove_all(
    mut commit: impl FnMut(Box<dyn FnOnce(u32) -> Batch>) -> Result<(), NftError>,
) -> Result<(), NftError> {
    let remove = |families| Box::new(move |first| wire::remove(families, first));
    commit(remove(Families::Both)).or_else(|_| commit(remove(Families::V4)))
}

#[cfg(test)]
mod tests;
