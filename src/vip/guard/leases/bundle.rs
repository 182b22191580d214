//! Renews all of this node's leases with one request per voter, and pauses requests for groups that
//! another node holds.

use super::{GroupState, Leases, Step};
use lvs_base::clock::BootInstant;
use lvs_model::{NodeId, VipName};
use crate::lease::{Holder, HolderEffect, HolderEvent, LeaseMessage, Life, Round, bundle::{BundleContent, BundleRounds}, message::BundleId};
use std::{collections::BTreeSet, net::IpAddr, sync::Arc, time::Duration};

/// One paused group still sends a request this often, so that guards can compare their clocks.
const LONGEST_REST: Duration = Duration::from_secs(1);

/// State of batched renewal.
#[derive(Clone, Debug, Default)]
pub(super) struct Bundle {
    rounds: BundleRounds,
    /// Cached batch id. `None` after a change.
    id: Option<BundleId>,
    /// Time of the last request for a paused group.
    asked_at: BootInstant,
}

/// A snapshot of a group's batch entry. The `Arc` keeps its address set alive, so pointer
/// comparison is reliable.
pub(super) type Part = Option<(Life, Arc<BTreeSet<IpAddr>>)>;

impl Bundle {
    /// Invalidates open requests. A change of held groups does not: a voter promised any new group
    /// later than the batch that it renews, so that promise lasts longer.
    pub fn voters_changed(&mut self) {
        self.rounds.clear();
    }
}

impl Leases {
    /// Sends a batched renewal unless some lease must be renewed on its own. Returns true if it was
    /// sent.
    pub(super) fn renew_bundle(&mut self, step: &mut Step) -> bool {
        let may_ask = self.bundle.rounds.may_ask();
        let Some(membership) = self.membership.as_ref().filter(|_| may_ask) else { return false };
        let (id, now) = (membership.id, step.at.now);
        let mut content = self.bundle.id.is_none().then(BundleContent::default);
        let mut last = 0;
        for (group, state) in &self.groups_here {
            let holder = state.lease();
            let Some((life, addresses)) = holder.in_bundle() else { continue };
            if !holder.renews_with_others(id, now) {
                return false;
            }
            if let Some(content) = &mut content {
                content.add(group, life, addresses.iter());
            }
            last = last.max(holder.last_round());
        }
        let bundle = *self.bundle.id.get_or_insert_with(|| content.unwrap_or_default().id());
        let (round, ttl) = (last + 1, self.timing.ttl);
        self.bundle.rounds.ask(round, ttl, now);
        self.touched = true;
        for voter in membership.all_voters() {
            step.post(self.me, &self.addresses, voter, LeaseMessage::Renew { round, membership: id, ttl, bundle });
        }
        self.each_holding(step, |holder, wishes| holder.asked_with_others(round, now, wishes));
        true
    }

    /// Handles a voter's response to a batch.
    pub(super) fn bundle_answered(&mut self, by: NodeId, round: Round, is_renewed: bool, step: &mut Step) {
        let Some(membership) = self.membership.as_ref().filter(|membership| membership.has_voter(by)) else { return };
        if !is_renewed {
            return self.bundle.rounds.unknown(round);
        }
        let Some(won) = self.bundle.rounds.renewed(by, round, membership) else { return };
        self.touched = true;
        let from = step.acts.len();
        let now = step.at.now;
        self.each_holding(step, |holder, wishes| holder.renewed_with_others(won, now, wishes));
        self.see_to_acts(from, step);
    }

    fn each_holding(&mut self, step: &mut Step, tell: impl Fn(&mut Holder, &mut Vec<HolderEffect>)) {
        let mut wishes = std::mem::take(&mut step.wishes);
        for state in self.groups_here.values_mut().filter(|state| state.holds()) {
            tell(state.holder(), &mut wishes);
            for effect in wishes.drain(..) {
                state.translate(effect).into_iter().for_each(|wish| step.fulfil(self.me, &self.addresses, wish));
            }
        }
        step.wishes = wishes;
    }

    /// A group's current batch entry.
    pub(super) fn part(state: &GroupState) -> Part {
        state.lease().in_bundle().map(|(life, addresses)| (life, Arc::clone(addresses)))
    }

    /// Invalidates the batch id if a group's entry differs from `before`.
    pub(super) fn compare_part(&mut self, group: &VipName, before: &Part) {
        let now = self.groups_here.get(group).and_then(Self::part);
        let is_same = match (before, &now) {
            (None, None) => true,
            (Some((life, addresses)), Some((now, present))) => life == now && Arc::ptr_eq(addresses, present),
            (None, Some(_)) | (Some(_), None) => false,
        };
        if !is_same {
            self.bundle.id = None;
        }
    }

    /// The event for a holder that is due: a tick, or a pause because the local voter has promised
    /// the group to another node.
    pub(super) fn due_event(&mut self, group: &VipName, now: BootInstant) -> HolderEvent {
        match self.promised_elsewhere(group, now) {
            Some(until) if now < self.bundle.asked_at + LONGEST_REST => HolderEvent::PromisedUntil(until),
            Some(_) => {
                self.bundle.asked_at = now;
                HolderEvent::Tick
            }
            None => HolderEvent::Tick,
        }
    }

    /// Wakes a paused holder after the local voter's promise was released early.
    pub(super) fn released(&self, group: &VipName, now: BootInstant) -> Option<HolderEvent> {
        let waits = self.groups_here.contains_key(group) && self.promised_elsewhere(group, now).is_none();
        // Wait briefly: a `HandOver` may follow and set the order.
        waits.then(|| HolderEvent::PromisedUntil(now + self.timing.step * 2))
    }

    fn promised_elsewhere(&self, group: &VipName, now: BootInstant) -> Option<BootInstant> {
        let votes = self.membership.as_ref().is_some_and(|membership| membership.has_voter(self.me));
        let (by, until) = self.voter.promise(group).filter(|(by, until)| votes && *by != self.me && *until > now)?;
        self.groups_here.get(group).filter(|state| state.lease().may_rest(by, now)).map(|_| until)
    }
}
