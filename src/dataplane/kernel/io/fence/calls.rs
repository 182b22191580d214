//! Keeps the kernel's fence up to date, and carries on without it if nftables is unavailable.

use super::{
    renewal::{RenewalError, Renewer},
    wire::{self, Lease},
};
use lvs_base::{errors::with_sources, clock::{BootClock, BootInstant, Clock}, repeats::Repeat};
use crate::kernel::{fence::{Closed, Families, FenceChange, Openings, Packets}, io::nft::{Batch, NftError, Socket}};
use std::{error::Error, net::IpAddr, time::Duration};

/// Retry interval after the kernel has refused. Each attempt may trigger a module search.
const AGAIN: Duration = Duration::from_secs(10);
/// A signal can interrupt a transaction, and a concurrent transaction can force a retry.
const ATTEMPTS: u32 = 4;
/// The kernel counts timeouts from the commit. A renewal transaction that took longer than this is
/// repeated, so that the fence does not stay open past the lease.
const LATE: Duration = Duration::from_millis(10);

/// The fence of this network namespace.
#[derive(Default)]
pub struct Fence {
    socket: Option<Socket>,
    openings: Openings,
    /// Renewal packets carry it. Each change draws a new one, so a saved ruleset that is loaded
    /// later rejects renewals and is replaced.
    secret: u64,
    renewer: Option<Renewer>,
    /// Set while the kernel has no fence.
    trouble: Option<Trouble>,
    /// Set while renewals use transactions instead of packets.
    fallback: Option<Trouble>,
    /// True once this node may hold VIPs. Other nodes never touch nftables.
    in_use: bool,
    /// Throttles the warning that another program removed the tables.
    taken_away: Repeat,
}

struct Trouble {
    why: String,
    again: BootInstant,
}

impl Fence {
    /// Opens the fence for a VIP under a lease that ends at `until`. The kernel will have expired
    /// the address by `guarded_until`. Takes effect at the next [`Fence::sync`].
    pub fn open(&mut self, vip: IpAddr, until: BootInstant, guarded_until: BootInstant, packets: Packets) {
        self.in_use = true;
        self.openings.open(vip, until, guarded_until, packets, BootClock.now());
    }

    /// Sets the earliest lease end of all open VIPs. Takes effect at the next [`Fence::sync`].
    pub fn renew(&mut self, until: BootInstant) {
        self.openings.renew(until, BootClock.now());
    }

    /// Blocks a released VIP that may still be configured. Takes effect at the next
    /// [`Fence::sync`].
    pub fn close(&mut self, vip: IpAddr, closed: Closed) {
        self.openings.close(vip, closed);
    }

    /// Forgets a VIP that is on no interface. Takes effect at the next [`Fence::sync`].
    pub fn forget(&mut self, vip: IpAddr) {
        self.openings.forget(vip);
    }

    /// The reason why there is no fence, in one line.
    pub fn trouble(&self) -> Option<&str> {
        self.trouble.as_ref().map(|trouble| trouble.why.as_str())
    }

    /// The reason why renewals use transactions instead of packets, in one line.
    pub fn fallback(&self) -> Option<&str> {
        self.fallback.as_ref().filter(|_| !self.openings.is_empty()).map(|fallback| fallback.why.as_str())
    }

    /// Brings the kernel up to date and rebuilds missing tables. A failure is logged, and leaves
    /// address lifetimes as the only protection.
    pub fn settle(&mut self) {
        let now = BootClock.now();
        if !self.in_use || self.trouble.as_ref().is_some_and(|trouble| now < trouble.again) {
            return;
        }
        match self.try_to_settle(now) {
            Ok(()) => {
                if self.trouble.take().is_some() {
                    tracing::info!("nftables fence is working again");
                }
            }
            Err(error) => self.do_without(&error, now),
        }
    }

    /// Removes the tables if this instance created them. All VIPs must already be removed.
    pub fn end(&mut self) {
        if std::mem::take(&mut self.in_use) {
            remove_left();
        }
        *self = Self::default();
    }

    fn try_to_settle(&mut self, now: BootInstant) -> Result<(), NftError> {
        self.openings.sweep(now);
        self.update_tables()?;
        if !self.openings.needs_renewal() {
            return Ok(());
        }
        match &self.fallback {
            None => self.renew_or_fall_back()?,
            Some(fallback) => {
                let retries = now >= fallback.again;
                self.renew_by_transaction()?;
                if retries {
                    let result = self.renew_by_packets();
                    self.set_fallback(result.err());
                }
            }
        }
        self.openings.renewed(now);
        Ok(())
    }

    /// The likely cause of a failed renewal is that a firewall has flushed the tables.
    fn renew_or_fall_back(&mut self) -> Result<(), NftError> {
        let Err(first) = self.renew_by_packets() else { return Ok(()) };
        self.openings.lost();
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

    fn renew_by_packets(&mut self) -> Result<(), RenewalError> {
        let mut renewer = self.renewer.take().map_or_else(Renewer::open, Ok)?;
        let result = renewer.renew(self.openings.layout(), self.secret, self.openings.lease_end());
        // After a failed query, a stale response may be waiting in the socket.
        if !matches!(result, Err(RenewalError::Query(_))) {
            self.renewer = Some(renewer);
        }
        result
    }

    fn renew_by_transaction(&mut self) -> Result<(), NftError> {
        for attempt in 1..=ATTEMPTS {
            let (layout, lease) = (self.openings.layout(), self.lease());
            match self.commit(|first| wire::renew(layout, lease, first)) {
                Ok(()) if BootClock.now() - lease.now > LATE => (),
                Ok(()) => break,
                Err(error) if attempt == ATTEMPTS => return Err(error),
                Err(error) if is_transient(&error) => (),
                Err(error) => {
                    self.log_rebuild(&error);
                    self.openings.lost();
                    self.update_tables()?;
                }
            }
        }
        Ok(())
    }

    /// Commits a transaction if a VIP was added or removed, or if the tables are lost.
    fn update_tables(&mut self) -> Result<(), NftError> {
        let mut attempts = 0;
        while let Some(change) = self.openings.change() {
            attempts += 1;
            let (layout, secret, lease) = (self.openings.layout(), rand::random(), self.lease());
            match self.commit(|first| wire::change(&change, layout, secret, lease, first)) {
                Ok(()) => {
                    self.secret = secret;
                    break;
                }
                Err(error) if attempts >= ATTEMPTS => return Err(error),
                Err(error) if is_transient(&error) => (),
                Err(error) if matches!(change, FenceChange::Edit { .. }) => {
                    self.log_rebuild(&error);
                    self.openings.lost();
                }
                Err(error) => return Err(error),
            }
        }
        self.openings.done();
        Ok(())
    }

    fn lease(&self) -> Lease {
        Lease { until: self.openings.lease_end(), now: BootClock.now() }
    }

    fn log_rebuild(&mut self, cause: &(dyn Error + 'static)) {
        if let Some(times) = self.taken_away.due(BootClock.now()) {
            tracing::warn!(error = %with_sources(cause), times, "nftables table lvs-agent was removed or changed, rebuilding it");
        }
    }

    fn set_fallback(&mut self, cause: Option<RenewalError>) {
        let fallback = cause.map(|error| Trouble { why: with_sources(&error), again: BootClock.now() + AGAIN });
        match (&self.fallback, &fallback) {
            (None, Some(Trouble { why, .. })) => tracing::warn!(error = why, "renewing the fence by nftables transactions"),
            (Some(_), None) => tracing::info!("renewing the fence by packets again"),
            (None, None) | (Some(_), Some(_)) => (),
        }
        self.fallback = fallback;
    }

    /// Disables the fence: one that cannot be opened must not stay closed.
    fn do_without(&mut self, error: &NftError, now: BootInstant) {
        let why = with_sources(error);
        self.openings.lost();
        let removed = remove_all(|make| self.commit(make)).is_ok();
        if self.trouble.as_ref().is_none_or(|trouble| trouble.why != why) {
            tracing::warn!(error = why, removed, "nftables fence is unavailable; VIPs expire only by address lifetime, in whole seconds");
        }
        self.trouble = Some(Trouble { why, again: now + AGAIN });
    }

    /// Discards the socket after an ambiguous response.
    fn commit(&mut self, make: impl FnOnce(u32) -> Batch) -> Result<(), NftError> {
        let mut socket = match self.socket.take() {
            Some(socket) => socket,
            None => Socket::open()?,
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
pub fn remove_left() {
    if let Err(error) = Socket::open().and_then(|mut socket| remove_all(|make| socket.commit(make))) {
        tracing::debug!(error = %with_sources(&error), "cannot remove the nftables fence");
    }
}

/// Removes all tables, or only the IPv4 ones if the kernel has no IPv6 support.
fn remove_all(mut commit: impl FnMut(Box<dyn FnOnce(u32) -> Batch>) -> Result<(), NftError>) -> Result<(), NftError> {
    let remove = |families| Box::new(move |first| wire::remove(families, first));
    commit(remove(Families::Both)).or_else(|_| commit(remove(Families::V4)))
}

#[cfg(test)]
mod tests;
