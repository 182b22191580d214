//! Serialises a group's kernel requests: one at a time, except that a release never waits.
//!
//! Only a removal may follow a pending installation, and nothing may follow a pending removal.
//! Every completion is therefore either for the latest request or obsolete.

use super::{GroupState, Placement};
use lvs_base::clock::BootInstant;
use std::collections::BTreeSet;

/// Release reason when the kernel does not install a group in time.
pub(super) const TOO_SLOW: &str = "the kernel did not add the VIP within one lease period";

impl GroupState {
    /// The lease expired before the installation finished. It may have been renewed since.
    pub fn install_expired(&mut self) {
        self.needs_install |= self.installing.take().is_some();
    }

    /// Gives the group up if the kernel has not installed it within the first lease, since another
    /// node may succeed. Returns true if so.
    pub fn give_up_if_slow(&mut self, now: BootInstant) -> bool {
        let gives_up = self.install_deadline().is_some_and(|at| now >= at);
        if gives_up {
            (self.given_up, self.install_error) = (true, Some(TOO_SLOW.to_owned()));
        }
        gives_up
    }

    /// Returns true if the group must not be held until the kernel responds.
    pub fn is_given_up(&self) -> bool {
        self.given_up
    }

    /// The installed addresses if the group is held, even while a change is pending.
    pub fn held_places(&self) -> Option<&BTreeSet<Placement>> {
        self.held.is_some().then_some(&self.placed)
    }

    /// Deadline for the first installation. Removing leftovers of the previous hold must fit into
    /// the same time.
    pub(super) fn install_deadline(&self) -> Option<BootInstant> {
        let installed_by = self.installing.as_ref().map(|installing| installing.until);
        let removed_by =
            self.removing.filter(|_| self.needs_install).and_then(|removing| removing.done_by);
        installed_by.or(removed_by).filter(|_| self.held.is_none() && !self.given_up)
    }

    /// Returns true while a kernel request is pending.
    pub fn is_pending(&self) -> bool {
        self.installing.is_some()
            || self.removing.is_some_and(|removing| removing.retry_at.is_none())
    }

    /// Time of an installation that is needed regardless of holder events.
    pub(super) fn install_due(&self) -> Option<BootInstant> {
        let due = if self.needs_install { Some(BootInstant::default()) } else { self.stale_due };
        due.filter(|_| !self.is_pending())
    }

    /// Records a lease won or renewed while a request is pending. `upgraded` means that a fallback
    /// hold became this lease.
    pub(super) fn install_later(&mut self, until: BootInstant, upgraded: bool, epoch: u64) {
        self.needs_install |= upgraded || !self.outlasts(until);
        self.set_removal_deadline(until);
        let by_lease = self.holds();
        if let Some(installing) = &mut self.installing {
            (installing.epoch, installing.by_lease) = (epoch, by_lease);
            installing.announce |= upgraded;
        }
    }
}
