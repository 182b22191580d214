//! VRRP sync groups: this node is MASTER of all member groups or of none.

use super::{GroupState, Leases, Step, work::Work};
use crate::{
    guard::{group_state::VrrpEvent, protocol::GroupSpec},
    vrrp::all_ready_at,
};
use lvs_model::{Fitness, HoldBlockers, SyncName, VipName};

impl Leases {
    /// All members of the group's sync group, including itself. Empty if it has none.
    fn sync_members(&self, group: &VipName) -> impl Iterator<Item = &VipName> {
        // Skip the scan in the common case: this is called for each of up to a thousand groups.
        let sync = self.specs.get(group).and_then(sync_of);
        let all_of =
            move |sync| self.specs.iter().filter(move |(_, spec)| sync_of(spec) == Some(sync));
        sync.into_iter().flat_map(all_of).map(|(name, _)| name)
    }

    /// Propagates a router's state to its sync group. Call after each router step.
    pub(super) fn propagate_to_sync_group(&mut self, group: &VipName, step: &mut Step) {
        let members: Vec<VipName> = self.sync_members(group).cloned().collect();
        if members.is_empty() {
            return;
        }
        let all_ready = all_ready_at(
            members.iter().map(|group| self.groups.get(group).and_then(GroupState::router)),
        );
        for group in members {
            if self
                .groups
                .get_mut(&group)
                .is_some_and(|state| state.set_sync_ready_at(all_ready, step.at.now))
            {
                step.queue.push_back(Work::Vrrp(group, VrrpEvent::StepBack));
            }
        }
    }

    /// The lowest fitness in the sync group. With different priorities, one member could move to
    /// another router without the rest.
    pub(super) fn sync_group_fitness(&self, group: &VipName) -> Fitness {
        let least = self.sync_members(group).map(|group| self.fitness_for(group)).min();
        least.unwrap_or_else(|| self.fitness_for(group))
    }

    /// Adds a blocker for every group whose sync group has a blocked member.
    pub(super) fn with_sync_blockers(&self, own: HoldBlockers) -> HoldBlockers {
        let is_blocked =
            |group: &&VipName| own.contains_key(*group) || !self.groups.contains_key(*group);
        let why = |group: &VipName| {
            let other = self.sync_members(group).find(is_blocked)?;
            Some((
                group.clone(),
                format!("VIP group {other} in the same sync group cannot be held here"),
            ))
        };
        let follow: HoldBlockers = self.groups.keys().filter_map(why).collect();
        // A group's own blocker wins, since it is closer to the cause.
        follow.into_iter().chain(own).collect()
    }
}

fn sync_of(spec: &GroupSpec) -> Option<&SyncName> {
    spec.group.vrrp.as_ref()?.sync.as_ref()
}
