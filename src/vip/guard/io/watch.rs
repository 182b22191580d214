//! Follows the kernel's interface and address events, and resynchronises when some were lost.

use super::interface_listing::InterfaceListing;
use crate::guard::{
    interface_filter::{FilterDecision, Interest, InterfaceFilter},
    interface_monitor::InterfaceMonitor,
    problem::GuardProblem,
    protocol::GroupSpec,
};
use lvs_base::{
    clock::BootInstant,
    repeats::{LogThrottle, LogThrottles},
};
use lvs_kernel::io::{
    arp_ignore,
    changes::{DrainedChanges, LinkEvents, NetworkChange},
};
use lvs_model::{Mac, NodeId};
use std::{io, net::IpAddr, time::Duration};

/// Retry interval after a failed dump.
const DUMP_RETRY: Duration = Duration::from_secs(1);
/// Minimum interval between dumps, however often events are lost.
const MIN_DUMP_INTERVAL: Duration = Duration::from_millis(50);

/// The netlink subscription and the state derived from it.
#[derive(Debug)]
pub struct InterfaceWatcher {
    pub changes: LinkEvents,
    pub monitor: InterfaceMonitor,
    own: IpAddr,
    interest: Interest,
    filter: InterfaceFilter,
    /// A link has changed since [`InterfaceWatcher::update_macs`].
    are_macs_stale: bool,
    /// Time of the next full dump: at startup, or after lost events.
    dump_at: Option<BootInstant>,
    dumped_at: Option<BootInstant>,
    /// A helper thread is dumping. Events stay queued meanwhile, since they may be newer.
    is_dumping: bool,
    /// The problems last sent to the worker.
    pub last_sent: Option<Vec<GuardProblem>>,
    missed: LogThrottle,
    failing: LogThrottles<()>,
}

impl InterfaceWatcher {
    /// Subscribes to events. `own` is this node's address.
    pub fn open(own: IpAddr, now: BootInstant) -> io::Result<Self> {
        Ok(Self {
            changes: LinkEvents::open()?,
            monitor: InterfaceMonitor::new(own, arp_ignore),
            own,
            interest: Interest::new(&[], own),
            filter: InterfaceFilter::default(),
            are_macs_stale: false,
            dump_at: Some(now),
            dumped_at: None,
            is_dumping: false,
            last_sent: None,
            missed: LogThrottle::default(),
            failing: LogThrottles::default(),
        })
    }

    pub fn set_groups(&mut self, specs: &[GroupSpec], me: NodeId, now: BootInstant) {
        self.monitor.set_groups(specs, me);
        self.interest = Interest::new(specs, self.own);
        self.cover_interest(now);
    }

    fn cover_interest(&mut self, now: BootInstant) {
        if !self.filter.set_interest(&self.interest) {
            self.dump_at = Some(now);
        }
    }

    /// Keeps `macs` equal to this machine's MAC addresses.
    pub fn update_macs(&mut self, macs: &mut Vec<Mac>) {
        if std::mem::take(&mut self.are_macs_stale) {
            macs.clear();
            macs.extend(self.filter.macs());
        }
    }

    /// Time of the next check without an event. Queued events wake the loop by themselves.
    /// `is_busy` is true while the guard changes addresses.
    pub fn deadline(&self, is_busy: bool) -> Option<BootInstant> {
        if self.changes.has_pending() || self.is_dumping {
            None
        } else {
            self.dump_at.or_else(|| self.monitor.deadline(is_busy))
        }
    }

    /// Waits for events. Cancel-safe.
    pub async fn readable(&self) -> io::Result<()> {
        if self.is_dumping { std::future::pending().await } else { self.changes.readable().await }
    }

    /// Applies queued events. Returns true if the state is complete, which is required to tell the
    /// guard's own changes from other programs'.
    pub fn catch_up(&mut self, now: BootInstant) -> bool {
        if self.is_dumping {
            return false;
        }
        let (changes, is_complete) = match self.changes.take() {
            DrainedChanges::All(changes) => (changes, true),
            DrainedChanges::Partial(changes) => (changes, false),
            DrainedChanges::Lost => {
                if let Some(times) = self.missed.due(now) {
                    tracing::warn!(
                        times,
                        "missed netlink events; reloading interfaces and addresses"
                    );
                }
                // Any remaining events are older than the dump.
                self.schedule_dump(now);
                return false;
            }
        };
        for change in changes {
            self.are_macs_stale |= !matches!(change, NetworkChange::Address { .. });
            let admission = self.filter.admit(&change);
            if admission == FilterDecision::Skip {
                continue;
            }
            if !self.monitor.apply_event(change, now) || admission == FilterDecision::KeepAndRelist
            {
                self.schedule_dump(now);
            }
        }
        is_complete && self.dump_at.is_none()
    }

    fn schedule_dump(&mut self, now: BootInstant) {
        let earliest = self.dumped_at.map_or(now, |listed| listed + MIN_DUMP_INTERVAL);
        self.dump_at = Some(self.dump_at.unwrap_or(earliest.max(now)));
    }

    /// Returns what to dump, if that is due. Follow with [`InterfaceWatcher::finish_dump`].
    pub fn start_dump(&mut self, now: BootInstant) -> Option<Interest> {
        let begins = !self.is_dumping && self.dump_at.is_some_and(|at| now >= at);
        self.is_dumping |= begins;
        begins.then(|| self.interest.clone())
    }

    /// Applies a dump's result. Events from during the dump are still queued.
    pub fn finish_dump(&mut self, listed: Result<Box<InterfaceListing>, String>, now: BootInstant) {
        self.is_dumping = false;
        // A link that was skipped so far has not just come up.
        let is_first = self.dumped_at.is_none() || self.filter.has_skipped();
        match listed {
            Ok(listed) => {
                self.failing.clear(&());
                self.monitor.apply_dump(listed.changes, is_first, now);
                self.filter = listed.filter;
                self.are_macs_stale = true;
                self.dump_at = None;
                self.dumped_at = Some(now);
                self.cover_interest(now);
            }
            Err(why) => {
                self.dump_at = Some(now + DUMP_RETRY);
                if let Some(times) = self.failing.due(&(), &why, now) {
                    tracing::error!(
                        error = why,
                        times,
                        "cannot list interfaces and addresses; retrying"
                    );
                }
            }
        }
    }
}
