//! Keeps the kernel's fence up to date, and goes on without where the kernel has none.

use super::{
    renewal::{RenewalError, Renewer},
    wire::{self, Lease},
};
use crate::{
    base::errors::with_sources,
    clock::{BootClock, BootInstant, Clock},
    kernel::{
        fence::{Closed, Families, FenceChange, Openings, Packets},
        io::nft::{Batch, NftError, Socket},
    },
    repeats::Repeat,
};
use std::{error::Error, net::IpAddr, time::Duration};

/// A kernel that has refused is asked again after so long: each time it may look for a module.
const AGAIN: Duration = Duration::from_secs(10);
/// A signal interrupts a transaction, and another one may ask for a repetition.
const ATTEMPTS: u32 = 4;
/// The kernel counts timeouts from when it commits a transaction. A renewal by transaction that
/// has waited for longer than this is repeated, so that the fence does not outlast the lease.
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
    /// Why the kernel has no fence.
    trouble: Option<Trouble>,
    /// Why renewals are transactions.
    fallback: Option<Trouble>,
    /// This node may hold VIPs. Elsewhere nobody asks the kernel for nftables.
    in_use: bool,
    /// Somebody else has taken it away.
    taken_away: Repeat,
}

struct Trouble {
    why: String,
    again: BootInstant,
}

impl Fence {
    /// The VIP comes to an interface under a lease that ends at `until`; [`Fence::settle`] tells the kernel. `guarded_until`: when the kernel will have taken the
    /// address off by itself.
    pub fn open(&mut self, vip: IpAddr, until: BootInstant, guarded_until: BootInstant, packets: Packets) {
        self.in_use = true;
        self.openings.open(vip, until, guarded_until, packets, BootClock.now());
    }

    /// The leases of all VIPs that are open end at `until` at the earliest; [`Fence::settle`] tells the kernel.
    pub fn renew(&mut self, until: BootInstant) {
        self.openings.renew(until, BootClock.now());
    }

    /// The VIP is given up and may still be on an interface; [`Fence::settle`] tells the kernel.
    pub fn close(&mut self, vip: IpAddr, closed: Closed) {
        self.openings.close(vip, closed);
    }

    /// The VIP is on no interface; [`Fence::settle`] tells the kernel.
    pub fn forget(&mut self, vip: IpAddr) {
        self.openings.forget(vip);
    }

    /// Why there is none, in one line.
    pub fn trouble(&self) -> Option<&str> {
        self.trouble.as_ref().map(|trouble| trouble.why.as_str())
    }

    /// Why renewals are nftables transactions instead of packets, in one line.
    pub fn fallback(&self) -> Option<&str> {
        self.fallback.as_ref().filter(|_| !self.openings.is_empty()).map(|fallback| fallback.why.as_str())
    }

    /// Brings the kernel up to date, and rebuilds missing tables. A failure is logged, and leaves
    /// the addresses to their lifetimes.
    pub fn settle(&mut self) {
        let now = BootClock.now();
        if !self.in_use || self.trouble.as_ref().is_some_and(|trouble| now < trouble.again) {
            return;
        }
        match self.try_to_settle(now) {
            Ok(()) => {
                if self.trouble.take().is_some() {
                    tracing::info!("kernel stops vips at the end of their leases again");
                }
            }
            Err(error) => self.do_without(&error, now),
        }
    }

    /// Takes the tables away, if this has made them. Every VIP is off.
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

    /// Commits a transaction if a VIP has come or gone, or if the tables are lost.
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

    /// A fence that cannot be opened must not stay closed.
    fn do_without(&mut self, error: &NftError, now: BootInstant) {
        let why = with_sources(error);
        self.openings.lost();
        let removed = remove_all(|make| self.commit(make)).is_ok();
        if self.trouble.as_ref().is_none_or(|trouble| trouble.why != why) {
            tracing::warn!(error = why, removed, "kernel does not stop vips at the end of their leases, only by whole seconds");
        }
        self.trouble = Some(Trouble { why, again: now + AGAIN });
    }

    /// A socket whose answers are not clear is not used again.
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

/// Takes the tables away that an earlier guard has left, after its VIPs. Where it fails, what is in them runs out.
pub fn remove_left() {
    if let Err(error) = Socket::open().and_then(|mut socket| remove_all(|make| socket.commit(make))) {
        tracing::debug!(error = %with_sources(&error), "cannot take the fence away");
    }
}

/// All tables or, where the kernel has none for IPv6, those for IPv4.
fn remove_all(mut commit: impl FnMut(Box<dyn FnOnce(u32) -> Batch>) -> Result<(), NftError>) -> Result<(), NftError> {
    let remove = |families| Box::new(move |first| wire::remove(families, first));
    commit(remove(Families::Both)).or_else(|_| commit(remove(Families::V4)))
}

#[cfg(test)]
mod tests;
