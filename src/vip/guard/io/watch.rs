//! Follows the kernel's interface and address events, and resynchronises when some were lost.

use lvs_base::{clock::BootInstant, repeats::{Repeat, Repeats}};
use crate::guard::{problem::GuardProblem, sightings::Sightings};
use lvs_dataplane::kernel::io::changes::{Change, Changes, Taken};
use std::{io, net::IpAddr, time::Duration};

/// Retry interval after a failed dump.
const LIST_AGAIN: Duration = Duration::from_secs(1);
/// Minimum interval between dumps, however often events are lost.
const LIST_EVERY: Duration = Duration::from_millis(50);

/// The netlink subscription and the state derived from it.
#[derive(Debug)]
pub struct Watch {
    pub changes: Changes,
    pub sightings: Sightings,
    /// Time of the next full dump: at startup, or after lost events.
    list_at: Option<BootInstant>,
    listed_at: Option<BootInstant>,
    /// A helper thread is dumping. Events stay queued meanwhile, since they may be newer.
    is_listing: bool,
    /// The problems last sent to the worker.
    pub told: Option<Vec<GuardProblem>>,
    missed: Repeat,
    failing: Repeats<()>,
}

impl Watch {
    /// Subscribes to events. `own` is this node's address.
    pub fn open(own: IpAddr, now: BootInstant) -> io::Result<Self> {
        Ok(Self {
            changes: Changes::open()?,
            sightings: Sightings::new(own),
            list_at: Some(now),
            listed_at: None,
            is_listing: false,
            told: None,
            missed: Repeat::default(),
            failing: Repeats::default(),
        })
    }

    /// Time of the next check without an event. Queued events wake the loop by themselves.
    /// `is_busy` is true while the guard changes addresses.
    pub fn deadline(&self, is_busy: bool) -> Option<BootInstant> {
        if self.changes.has_rest() || self.is_listing { None } else { self.list_at.or_else(|| self.sightings.deadline(is_busy)) }
    }

    /// Waits for events. Cancel-safe.
    pub async fn readable(&self) -> io::Result<()> {
        if self.is_listing { std::future::pending().await } else { self.changes.readable().await }
    }

    /// Applies queued events. Returns true if the state is complete, which is required to tell the
    /// guard's own changes from other programs'.
    pub fn catch_up(&mut self, now: BootInstant) -> bool {
        if self.is_listing {
            return false;
        }
        let (changes, is_all) = match self.changes.take() {
            Taken::All(changes) => (changes, true),
            Taken::Part(changes) => (changes, false),
            Taken::Lost => {
                if let Some(times) = self.missed.due(now) {
                    tracing::warn!(times, "missed netlink events; reloading interfaces and addresses");
                }
                // Any remaining events are older than the dump.
                self.list_soon(now);
                return false;
            }
        };
        for change in changes {
            if !self.sightings.change(change, now) {
                self.list_soon(now);
            }
        }
        is_all && self.list_at.is_none()
    }

    fn list_soon(&mut self, now: BootInstant) {
        let earliest = self.listed_at.map_or(now, |listed| listed + LIST_EVERY);
        self.list_at = Some(self.list_at.unwrap_or(earliest.max(now)));
    }

    /// Returns true if a dump should start now. Follow with [`InterfaceWatcher::finish_dump`].
    pub fn begins_list(&mut self, now: BootInstant) -> bool {
        let begins = !self.is_listing && self.list_at.is_some_and(|at| now >= at);
        self.is_listing |= begins;
        begins
    }

    /// Applies a dump's result. Events from during the dump are still queued.
    pub fn is_listed(&mut self, listed: Result<Vec<Change>, String>, now: BootInstant) {
        self.is_listing = false;
        let is_first = self.listed_at.is_none();
        match listed {
            Ok(listed) => {
                self.failing.over(&());
                self.sightings.list(listed, is_first, now);
                (self.list_at, self.listed_at) = (None, Some(now));
            }
            Err(why) => {
                self.list_at = Some(now + LIST_AGAIN);
                if let Some(times) = self.failing.due(&(), &why, now) {
                    tracing::error!(error = why, times, "cannot list interfaces and addresses; retrying");
                }
            }
        }
    }
}
