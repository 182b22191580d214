//! VRRP sync groups: this node is MASTER of all member groups or of none.

use super::{GroupState, Leases, Step, work::Work};
use crate::{guard::{group_state::VrrpEvent, protocol::GroupOrder}, vrrp::all_ready_at};
use lvs_model::{Fitness, Obstacles, SyncName, VipName};

impl Leases {
    /// All members of the group's sync group, including itself. Empty if it has none.
    fn together_with(&self, group: &VipName) -> impl Iterator<Item = &VipName> {
        // Skip the scan in the common case: this is called for each of up to a thousand groups.
        let sync = self.orders.get(group).and_then(sync_of);
        let all_of = move |sync| self.orders.iter().filter(move |(_, order)| sync_of(order) == Some(sync));
        sync.into_iter().flat_map(all_of).map(|(name, _)| name)
    }

    /// Propagates a router's state to its sync group. Call after each router step.
    pub(super) fn move_together(&mut self, group: &VipName, step: &mut Step) {
        let together: Vec<VipName> = self.together_with(group).cloned().collect();
        if together.is_empty() {
            return;
        }
        let all_ready = all_ready_at(together.iter().map(|group| self.groups_here.get(group).and_then(GroupState::router)));
        for group in together {
            if self.groups_here.get_mut(&group).is_some_and(|state| state.all_are_ready(all_ready, step.at.now)) {
                step.queue.push_back(Work::Vrrp(group, VrrpEvent::StepBack));
            }
        }
    }

    /// The lowest fitness in the sync group. With different priorities, one member could move to
    /// another router without the rest.
    pub(super) fn fitness_together(&self, group: &VipName) -> Fitness {
        let least = self.together_with(group).map(|group| self.fitness_for(group)).min();
        least.unwrap_or_else(|| self.fitness_for(group))
    }

    /// Adds a blocker for every group whose sync group has a blocked member.
    pub(super) fn of_all_together(&self, own: Obstacles) -> Obstacles {
        let cannot = |group: &&VipName| own.contains_key(*group) || !self.groups_here.contains_key(*group);
        let why = |group: &VipName| {
            let other = self.together_with(group).find(cannot)?;
            Some((group.clone(), format!("VIP group {other} in the same sync group cannot be held here")))
        };
        let follow: Obstacles = self.groups_here.keys().filter_map(why).collect();
        // A group's own blocker wins, since it is closer to the cause.
        follow.into_iter().chain(own).collect()
    }
}

fn sync_of(order: &GroupOrder) -> Option<&SyncName> {
    order.group.vrrp.as_ref()?.sync.as_ref()
}
