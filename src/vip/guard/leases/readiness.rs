//! Decides this node's readiness and fitness for each group.

use super::{GroupState, Leases, Step, work::Work};
use crate::{guard::clock_rates::OwnClock, lease::HolderEvent};
use lvs_model::{Fitness, Obstacles, VipName};

/// Release reason when the interface goes down.
const LINK_LOST: &str = "its interface is unusable";
/// Release reason when the clock cannot time a lease.
const WRONG_CLOCK: &str = "this node's clock rate differs from the voters'";

impl Leases {
    /// A group whose interface goes down is released immediately.
    pub(super) fn links_are(&mut self, barred: Obstacles, step: &mut Step) {
        let before = std::mem::replace(&mut self.barred, barred);
        self.bar_groups();
        let changed = self.groups_here.keys().filter(|group| before.contains_key(*group) != self.barred.contains_key(*group));
        step.queue.extend(changed.map(|group| Work::Holder(group.clone(), self.readiness(group))));
    }

    /// A node with a wrong clock holds no lease. With a fast clock it also grants none.
    pub(super) fn clock_is(&mut self, clock: OwnClock, step: &mut Step) {
        self.clock = clock;
        self.voter.set_clock_is_fast(!clock.may_grant());
        self.bar_groups();
        self.tell_readiness(step);
    }

    pub(super) fn tell_readiness(&self, step: &mut Step) {
        step.queue.extend(self.groups_here.keys().map(|group| Work::Holder(group.clone(), self.readiness(group))));
    }

    pub(super) fn bar_groups(&mut self) {
        for (group, state) in &mut self.groups_here {
            let link = self.barred.contains_key(group).then_some(LINK_LOST);
            state.set_barred(link.or((!self.clock.may_hold()).then_some(WRONG_CLOCK)));
        }
    }

    /// A VRRP group never requests a lease.
    pub(super) fn readiness(&self, group: &VipName) -> HolderEvent {
        let is_by_vrrp = self.groups_here.get(group).is_some_and(GroupState::is_by_vrrp);
        HolderEvent::Ready(!is_by_vrrp && self.is_ready(group))
    }

    /// This node is ready for a group if the kernel has the configuration, the interface is usable,
    /// the clock is good, and no installation has timed out.
    pub(super) fn is_ready(&self, group: &VipName) -> bool {
        let is_given_up = self.groups_here.get(group).is_some_and(GroupState::is_given_up);
        self.ready && !self.barred.contains_key(group) && self.clock.may_hold() && !is_given_up
    }

    /// Releases groups that the kernel has not installed within one lease.
    pub(super) fn give_up_slow(&mut self, due: &[VipName], step: &mut Step) {
        for group in due {
            if self.groups_here.get_mut(group).is_some_and(|state| state.gives_up(step.at.now)) {
                step.queue.push_back(Work::Holder(group.clone(), self.readiness(group)));
            }
        }
    }

    pub(super) fn fitness_for(&self, group: &VipName) -> Fitness {
        let told = self.fitness.get(group).copied().unwrap_or(Fitness::WELL);
        if self.tended { told } else { told.min(Fitness::LAST_RESORT) }
    }

    pub(super) fn tell_fitness(&self, step: &mut Step) {
        let fitness = |group: &VipName| HolderEvent::Fitness(self.fitness_for(group));
        step.queue.extend(self.groups_here.keys().map(|group| Work::Holder(group.clone(), fitness(group))));
    }
}
