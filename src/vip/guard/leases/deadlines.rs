//! Computes the next deadline of all groups and handles ticks.

use super::{Leases, Step, work::Work};
use crate::{guard::effect::Effect, lease::HolderEvent};
use lvs_base::clock::BootInstant;
use lvs_model::VipName;

impl Leases {
    /// Time of the next `LeaseEvent::Tick`.
    pub fn deadline(&self) -> Option<BootInstant> {
        self.deadline
    }

    /// Recomputes the deadline and the earliest expiry in one pass, and renews the fence if that
    /// expiry changed.
    pub(super) fn update_deadlines(&mut self, step: &mut Step) {
        (self.deadline, self.in_fallback) = (self.transfer_until, false);
        let mut first_expiry = None;
        for state in self.groups.values() {
            self.deadline = earlier(self.deadline, state.deadline());
            first_expiry = earlier(first_expiry, state.expiry());
            self.in_fallback |= state.fallback_role().is_some();
        }
        if first_expiry != std::mem::replace(&mut self.first_expiry, first_expiry) {
            step.effects.extend(first_expiry.map(|until| Effect::Extend { until }));
        }
    }

    /// Runs due work by urgency. Announcements come last, so that a group released meanwhile is not
    /// announced. When one lease is due, all are renewed: in a batch if possible, and otherwise in
    /// shared datagrams.
    pub(super) fn tick(&mut self, step: &mut Step) {
        let now = step.at.now;
        let renews =
            self.groups.values().any(|state| state.holds() && is_due(state.holder_deadline(), now));
        let batched = renews && self.renew_batch(step);
        let due = self.groups.iter().filter(|(_, state)| is_due(state.deadline(), now));
        let due: Vec<VipName> = due.map(|(group, _)| group.clone()).collect();
        self.give_up_slow(&due, step);
        self.tick_holders(&due, step);
        if renews && !batched {
            let held = self.groups.iter().filter(|(_, state)| state.holds());
            step.queue
                .extend(held.map(|(group, _)| Work::Holder(group.clone(), HolderEvent::Renew)));
        }
        self.tick_fallbacks(&due, step);
        self.tick_routers(&due, step);
        self.drain_queue(step);
        let from = step.effects.len();
        step.effects
            .extend(due.iter().filter_map(|group| self.groups.get_mut(group)?.take_due(now)));
        self.review_effects(from, step);
    }

    fn tick_holders(&mut self, due: &[VipName], step: &mut Step) {
        let now = step.at.now;
        let deadlines = due
            .iter()
            .filter_map(|group| Some((self.groups.get(group)?.holder_deadline()?, group)));
        let mut due: Vec<_> = deadlines.filter(|(deadline, _)| *deadline <= now).collect();
        due.sort();
        for (_, group) in due {
            let event = self.due_event(group, now);
            step.queue.push_back(Work::Holder(group.clone(), event));
        }
    }
}

/// The earlier of two optional deadlines.
fn earlier(one: Option<BootInstant>, other: Option<BootInstant>) -> Option<BootInstant> {
    one.into_iter().chain(other).min()
}

pub(super) fn is_due(deadline: Option<BootInstant>, now: BootInstant) -> bool {
    deadline.is_some_and(|deadline| deadline <= now)
}
