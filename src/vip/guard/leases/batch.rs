//! Renews all of this node's leases with one request per voter, and pauses requests for groups that
//! another node holds.

use super::{GroupState, Leases, Step};
use crate::lease::{
    Holder, HolderEffect, HolderEvent, HolderIncarnation, LeaseMessage, Round,
    message::BatchId,
    renewal_batch::{BatchHasher, BatchRounds},
};
use lvs_base::clock::BootInstant;
use lvs_model::{NodeId, VipName};
use std::{collections::BTreeSet, net::IpAddr, sync::Arc, time::Duration};

/// One paused group still sends a request this often, so that guards can compare their clocks.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// State of batched renewal.
#[derive(Clone, Debug, Default)]
pub(super) struct RenewalBatch {
    rounds: BatchRounds,
    /// Cached batch id. `None` after a change.
    id: Option<BatchId>,
    /// Time of the last request for a paused group.
    last_keepalive: BootInstant,
}

/// A snapshot of a group's batch entry. The `Arc` keeps its address set alive, so pointer
/// comparison is reliable.
pub(super) type BatchEntry = Option<(HolderIncarnation, Arc<BTreeSet<IpAddr>>)>;

impl RenewalBatch {
    /// Invalidates open requests. A change of held groups does not: a voter promised any new group
    /// later than the batch that it renews, so that promise lasts longer.
    pub fn voters_changed(&mut self) {
        self.rounds.clear();
    }
}

impl Leases {
    /// Sends a batched renewal unless some lease must be renewed on its own. Returns true if it was
    /// sent.
    pub(super) fn renew_batch(&mut self, step: &mut Step) -> bool {
        let may_batch = self.batch.rounds.may_batch();
        let Some(membership) = self.membership.as_ref().filter(|_| may_batch) else { return false };
        let (id, now) = (membership.id, step.at.now);
        let mut hasher = self.batch.id.is_none().then(BatchHasher::default);
        let mut last = 0;
        for (group, state) in &self.groups {
            let holder = state.holder();
            let Some((incarnation, addresses)) = holder.batch_entry() else { continue };
            if !holder.can_batch(id, now) {
                return false;
            }
            if let Some(hasher) = &mut hasher {
                hasher.add(group, incarnation, addresses.iter());
            }
            last = last.max(holder.last_round());
        }
        let batch = *self.batch.id.get_or_insert_with(|| hasher.unwrap_or_default().id());
        let (round, ttl) = (last + 1, self.timing.ttl);
        self.batch.rounds.start(round, ttl, now);
        self.deadlines_changed = true;
        for voter in membership.all_voters() {
            step.post(
                self.me,
                &self.peers,
                voter,
                LeaseMessage::Renew { round, membership: id, ttl, batch },
            );
        }
        self.for_each_holding(step, |holder, holder_effects| {
            holder.on_batch_sent(round, now, holder_effects)
        });
        true
    }

    /// Handles a voter's response to a batch.
    pub(super) fn on_batch_response(
        &mut self,
        by: NodeId,
        round: Round,
        is_renewed: bool,
        step: &mut Step,
    ) {
        let Some(membership) =
            self.membership.as_ref().filter(|membership| membership.has_voter(by))
        else {
            return;
        };
        if !is_renewed {
            return self.batch.rounds.record_not_renewed(round);
        }
        let Some(won) = self.batch.rounds.record_renewed(by, round, membership) else { return };
        self.deadlines_changed = true;
        let from = step.effects.len();
        let now = step.at.now;
        self.for_each_holding(step, |holder, holder_effects| {
            holder.on_batch_renewed(won, now, holder_effects)
        });
        self.review_effects(from, step);
    }

    fn for_each_holding(
        &mut self,
        step: &mut Step,
        notify: impl Fn(&mut Holder, &mut Vec<HolderEffect>),
    ) {
        let mut holder_effects = std::mem::take(&mut step.holder_effects);
        for state in self.groups.values_mut().filter(|state| state.holds()) {
            notify(state.holder_mut(), &mut holder_effects);
            for effect in holder_effects.drain(..) {
                state
                    .translate(effect)
                    .into_iter()
                    .for_each(|action| step.apply(self.me, &self.peers, action));
            }
        }
        step.holder_effects = holder_effects;
    }

    /// A group's current batch entry.
    pub(super) fn batch_entry(state: &GroupState) -> BatchEntry {
        state
            .holder()
            .batch_entry()
            .map(|(incarnation, addresses)| (incarnation, Arc::clone(addresses)))
    }

    /// Invalidates the batch id if a group's entry differs from `before`.
    pub(super) fn invalidate_batch_if_changed(&mut self, group: &VipName, before: &BatchEntry) {
        let now = self.groups.get(group).and_then(Self::batch_entry);
        let is_same = match (before, &now) {
            (None, None) => true,
            (Some((incarnation, addresses)), Some((now, present))) => {
                incarnation == now && Arc::ptr_eq(addresses, present)
            }
            (None, Some(_)) | (Some(_), None) => false,
        };
        if !is_same {
            self.batch.id = None;
        }
    }

    /// The event for a holder that is due: a tick, or a pause because the local voter has promised
    /// the group to another node.
    pub(super) fn due_event(&mut self, group: &VipName, now: BootInstant) -> HolderEvent {
        match self.promised_elsewhere(group, now) {
            Some(until) if now < self.batch.last_keepalive + MAX_PAUSE => {
                HolderEvent::PromisedUntil(until)
            }
            Some(_) => {
                self.batch.last_keepalive = now;
                HolderEvent::Tick
            }
            None => HolderEvent::Tick,
        }
    }

    /// Wakes a paused holder after the local voter's promise was released early.
    pub(super) fn on_promise_released(
        &self,
        group: &VipName,
        now: BootInstant,
    ) -> Option<HolderEvent> {
        let waits =
            self.groups.contains_key(group) && self.promised_elsewhere(group, now).is_none();
        // Wait briefly: a `HandOver` may follow and set the order.
        waits.then(|| HolderEvent::PromisedUntil(now + self.timing.step * 2))
    }

    fn promised_elsewhere(&self, group: &VipName, now: BootInstant) -> Option<BootInstant> {
        let votes =
            self.membership.as_ref().is_some_and(|membership| membership.has_voter(self.me));
        let (by, until) = self
            .voter
            .promise(group)
            .filter(|(by, until)| votes && *by != self.me && *until > now)?;
        self.groups.get(group).filter(|state| state.holder().may_pause(by, now)).map(|_| until)
    }
}
