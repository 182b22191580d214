//! Releases a group. Its addresses are removed at once or, in a graceful handover, linger briefly
//! behind the closed fence.

use super::{GroupEffect, GroupState, Removing, pending::TOO_SLOW};
use crate::guard::effect::Effect;
use lvs_base::clock::BootInstant;
use lvs_dataplane::kernel::fence::Packets;
use std::time::Duration;

/// Time that addresses stay after the release, to forward packets in flight. A successor usually
/// takes 5 ms. If it misses a message it retries after ttl/4, which this covers in the `lan`
/// profile.
pub const LINGER_TIME: Duration = Duration::from_millis(100);

/// Progress of closing the fence for a handover.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FenceClose {
    /// No handover.
    Open,
    /// [`Effect::Close`] is pending.
    Requested,
    /// Closed, so another node may have the addresses. Only a new lease reopens it.
    Closed,
}

impl GroupState {
    /// Starts the release. For a handover, `by` is the time to remove the addresses if the fence is
    /// not yet closed.
    pub(super) fn release(
        &mut self,
        why: &'static str,
        by: Option<BootInstant>,
    ) -> Option<GroupEffect> {
        let is_settled = self.installing.is_none();
        let epoch = self.held.take().map(|held| held.epoch);
        (self.installing, self.needs_install) = (None, false);
        if self.is_pending() {
            // A removal is already pending, and nothing was installed since.
            return None;
        }
        let why = self.blocker.or(self.given_up.then_some(TOO_SLOW)).unwrap_or(why);
        self.stale_due = None;
        let by = by.filter(|_| is_settled && epoch.is_some() && self.may_linger());
        let closing = if by.is_some() { FenceClose::Requested } else { FenceClose::Open };
        self.removing = Some(Removing { why, epoch, retry_at: by, closing, done_by: None });
        if by.is_some() {
            return Some(GroupEffect::Effect(Effect::Close {
                group: self.name(),
                places: self.placed.clone(),
            }));
        }
        self.remove_effect().map(GroupEffect::Effect)
    }

    /// Completes [`Effect::Close`]. Returns true if it was still wanted: the group is then
    /// released, and its addresses are removed later.
    pub fn closed(&mut self, now: BootInstant) -> bool {
        let requested =
            self.removing.as_mut().filter(|removing| removing.closing == FenceClose::Requested);
        let Some(removing) = requested else { return false };
        (removing.closing, removing.retry_at) = (FenceClose::Closed, Some(now + LINGER_TIME));
        true
    }

    /// The fence is unavailable, so addresses that rely on it are removed at the next tick, which
    /// becomes due.
    pub fn unfenced(&mut self) {
        let waiting = self
            .removing
            .iter_mut()
            .filter(|removing| removing.closing != FenceClose::Open && removing.retry_at.is_some());
        waiting.for_each(|removing| removing.retry_at = Some(BootInstant::default()));
    }

    /// Returns true if addresses remain that another node may already hold.
    pub(super) fn is_lingering(&self) -> bool {
        self.removing.is_some_and(|removing| removing.closing == FenceClose::Closed)
    }

    /// The group was won again. Lingering addresses are removed before they are added again, so
    /// that the fence never reopens over an address that another node may have had.
    pub(super) fn restart_after_linger(&mut self, until: BootInstant) -> Option<GroupEffect> {
        self.needs_install = true;
        self.set_removal_deadline(until);
        self.start_removal().map(GroupEffect::Effect)
    }

    /// Records when a new lease needs the pending removal to be done.
    pub(super) fn set_removal_deadline(&mut self, until: BootInstant) {
        if let Some(removing) = &mut self.removing {
            removing.done_by.get_or_insert(until);
        }
    }

    /// Starts the scheduled removal.
    pub(super) fn start_removal(&mut self) -> Option<Effect> {
        let removing = self.removing.as_mut()?;
        removing.retry_at = None;
        if removing.closing == FenceClose::Requested {
            removing.closing = FenceClose::Open;
        }
        self.remove_effect()
    }

    /// Lingering requires that late packets are forwarded as the successor would, and that no
    /// address moves to another group.
    fn may_linger(&self) -> bool {
        let stays = !self.is_leaving
            && self.transferring.is_empty()
            && self.placed.iter().all(|place| self.is_configured(place));
        stays && self.spec.packets == Packets::Forward
    }
}
