//! Decides this node's readiness and fitness for each group.

use super::{GroupState, Leases, Step, work::Work};
use crate::{guard::clock_rates::OwnClock, lease::HolderEvent};
use lvs_model::{Fitness, HoldBlockers, VipName};

/// Release reason when the interface goes down.
const LINK_LOST: &str = "its interface is unusable";
/// Release reason when the clock cannot time a lease.
const WRONG_CLOCK: &str = "this node's clock rate differs from the voters'";

impl Leases {
    /// A group whose interface goes down is released immediately.
    pub(super) fn set_blocked_links(&mut self, blocked: HoldBlockers, step: &mut Step) {
        let before = std::mem::replace(&mut self.blocked_links, blocked);
        self.update_blockers();
        let changed = self
            .groups
            .keys()
            .filter(|group| before.contains_key(*group) != self.blocked_links.contains_key(*group));
        step.queue.extend(changed.map(|group| Work::Holder(group.clone(), self.readiness(group))));
    }

    /// A node with a wrong clock holds no lease. With a fast clock it also grants none.
    pub(super) fn set_clock(&mut self, clock: OwnClock, step: &mut Step) {
        self.clock = clock;
        self.voter.set_clock_is_fast(!clock.may_grant());
        self.update_blockers();
        self.broadcast_readiness(step);
    }

    pub(super) fn broadcast_readiness(&self, step: &mut Step) {
        step.queue.extend(
            self.groups.keys().map(|group| Work::Holder(group.clone(), self.readiness(group))),
        );
    }

    pub(super) fn update_blockers(&mut self) {
        for (group, state) in &mut self.groups {
            let link = self.blocked_links.contains_key(group).then_some(LINK_LOST);
            state.set_blocker(link.or((!self.clock.may_hold()).then_some(WRONG_CLOCK)));
        }
    }

    /// A VRRP group never requests a lease.
    pub(super) fn readiness(&self, group: &VipName) -> HolderEvent {
        let uses_vrrp = self.groups.get(group).is_some_and(GroupState::uses_vrrp);
        HolderEvent::Ready(!uses_vrrp && self.is_ready(group))
    }

    /// This node is ready for a group if the kernel has the configuration, the interface is usable,
    /// the clock is good, and no installation has timed out.
    pub(super) fn is_ready(&self, group: &VipName) -> bool {
        let is_given_up = self.groups.get(group).is_some_and(GroupState::is_given_up);
        self.ready
            && !self.blocked_links.contains_key(group)
            && self.clock.may_hold()
            && !is_given_up
    }

    /// Releases groups that the kernel has not installed within one lease.
    pub(super) fn give_up_slow(&mut self, due: &[VipName], step: &mut Step) {
        for group in due {
            if self.groups.get_mut(group).is_some_and(|state| state.give_up_if_slow(step.at.now)) {
                step.queue.push_back(Work::Holder(group.clone(), self.readiness(group)));
            }
        }
    }

    pub(super) fn fitness_for(&self, group: &VipName) -> Fitness {
        let reported = self.fitness.get(group).copied().unwrap_or(Fitness::FULL);
        if self.worker_alive { reported } else { reported.min(Fitness::LAST_RESORT) }
    }

    pub(super) fn broadcast_fitness(&self, step: &mut Step) {
        let fitness = |group: &VipName| HolderEvent::Fitness(self.fitness_for(group));
        step.queue
            .extend(self.groups.keys().map(|group| Work::Holder(group.clone(), fitness(group))));
    }
}
