//! Creates and retires group states as the configuration changes.

use super::{GroupState, Leases, Step, work::Work};
use crate::{
    guard::protocol::GroupSpec,
    lease::{Fallback, Holder, HolderEvent, HolderState, VoterEvent, voter::transition_time},
};
use lvs_model::VipName;

impl Leases {
    pub(super) fn set_groups(&mut self, specs: Vec<GroupSpec>, step: &mut Step) {
        self.groups_changed = true;
        self.transfer_until = Some(step.at.now + transition_time(self.timing.ttl));
        // Grant no lease for a VRRP group, even to a node with an outdated configuration.
        let by_lease = |spec: &GroupSpec| {
            if spec.group.vrrp.is_some() { Vec::new() } else { spec.candidates.clone() }
        };
        let candidates =
            specs.iter().map(|spec| (spec.group.name.clone(), by_lease(spec))).collect();
        step.queue.push_back(Work::Voter(VoterEvent::Candidates(candidates)));
        self.specs = specs.into_iter().map(|spec| (spec.group.name.clone(), spec)).collect();
        for (name, state) in &mut self.groups {
            // A group is retired and recreated if it switches between lease and VRRP, gains its
            // first address, loses its last, or changes its MAC.
            if let Some(spec) = self.specs.get(name).filter(|spec| state.is_compatible(spec)) {
                state.set_spec(spec.clone());
                step.queue.push_back(Work::Holder(
                    name.clone(),
                    HolderEvent::Addresses(state.requested_addresses()),
                ));
                step.queue.push_back(Work::Holder(
                    name.clone(),
                    HolderEvent::Candidates(spec.candidates.clone()),
                ));
            } else {
                state.mark_leaving();
            }
        }
    }

    /// Creates a state for every eligible group. Unwanted states are retired and then dropped; a
    /// group that returns meanwhile gets a new state.
    pub(super) fn reconcile_groups(&mut self, step: &mut Step) {
        self.groups.retain(|_, state| !state.is_retired());
        let missing: Vec<GroupSpec> =
            self.specs.values().filter(|spec| self.lacks(&spec.group.name)).cloned().collect();
        for spec in missing {
            self.add_group(spec, step);
        }
        self.drain_queue(step);
        self.settle_transfers(step);
        for (name, state) in &self.groups {
            if (!self.wants(name) || state.is_leaving())
                && state.state() != HolderState::Removing
                && !state.is_transferring()
            {
                step.queue.push_back(Work::Holder(name.clone(), HolderEvent::Retire));
            }
        }
    }

    pub(super) fn wants(&self, group: &VipName) -> bool {
        !self.retiring
            && self.specs.get(group).is_some_and(|spec| spec.candidates.contains(&self.me))
    }

    fn lacks(&self, group: &VipName) -> bool {
        self.wants(group) && !self.groups.contains_key(group)
    }

    fn add_group(&mut self, spec: GroupSpec, step: &mut Step) {
        let name = spec.group.name.clone();
        let first_round = u64::try_from(step.at.unix.as_micros()).unwrap_or(u64::MAX);
        let mut holder = Holder::with_toggles(
            self.me,
            name.clone(),
            self.timing,
            first_round,
            self.next_incarnation,
            self.toggles,
        );
        if spec.group.addresses.is_empty() {
            holder.set_name_only();
        }
        self.next_incarnation = self.next_incarnation.wrapping_add(1);
        let mut send = |event| step.queue.push_back(Work::Holder(name.clone(), event));
        if let Some(membership) = &self.membership {
            send(HolderEvent::Membership(membership.clone()));
        }
        send(HolderEvent::Candidates(spec.candidates.clone()));
        send(HolderEvent::Addresses(spec.group.addresses.clone()));
        send(HolderEvent::Fitness(self.fitness_for(&name)));
        send(self.readiness(&name));
        self.groups
            .insert(name, GroupState::new(spec, holder, Fallback::new(self.me, self.timing)));
        self.update_blockers();
    }
}
