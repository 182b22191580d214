//! Computes the next deadline of all groups and handles ticks.

use super::{Leases, Step, work::Work};
use lvs_base::clock::BootInstant;
use crate::{guard::effect::Effect, lease::HolderEvent};
use lvs_model::VipName;

impl Leases {
    /// Time of the next `LeaseEvent::Tick`.
    pub fn deadline(&self) -> Option<BootInstant> {
        self.deadline
    }

    /// Recomputes the deadline and the earliest expiry in one pass, and renews the fence if that
    /// expiry changed.
    pub(super) fn take_stock(&mut self, step: &mut Step) {
        (self.deadline, self.elects) = (self.moving_until, false);
        let mut first_end = None;
        for state in self.groups_here.values() {
            self.deadline = earlier(self.deadline, state.deadline());
            first_end = earlier(first_end, state.ends());
            self.elects |= state.fallback_standing().is_some();
        }
        if first_end != std::mem::replace(&mut self.first_end, first_end) {
            step.acts.extend(first_end.map(|until| Effect::Extend { until }));
        }
    }

    /// Runs due work by urgency. Announcements come last, so that a group released meanwhile is not
    /// announced. When one lease is due, all are renewed: in a batch if possible, and otherwise in
    /// shared datagrams.
    pub(super) fn tick(&mut self, step: &mut Step) {
        let now = step.at.now;
        let renews = self.groups_here.values().any(|state| state.holds() && is_due(state.holder_deadline(), now));
        let together = renews && self.renew_bundle(step);
        let due = self.groups_here.iter().filter(|(_, state)| is_due(state.deadline(), now));
        let due: Vec<VipName> = due.map(|(group, _)| group.clone()).collect();
        self.give_up_slow(&due, step);
        self.tick_holders(&due, step);
        if renews && !together {
            let held = self.groups_here.iter().filter(|(_, state)| state.holds());
            step.queue.extend(held.map(|(group, _)| Work::Holder(group.clone(), HolderEvent::Renew)));
        }
        self.tick_fallbacks(&due, step);
        self.tick_routers(&due, step);
        self.work_off(step);
        let from = step.acts.len();
        step.acts.extend(due.iter().filter_map(|group| self.groups_here.get_mut(group)?.due(now)));
        self.see_to_acts(from, step);
    }

    fn tick_holders(&mut self, due: &[VipName], step: &mut Step) {
        let now = step.at.now;
        let deadlines = due.iter().filter_map(|group| Some((self.groups_here.get(group)?.holder_deadline()?, group)));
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
