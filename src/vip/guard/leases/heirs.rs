//! Moves addresses between groups after a rename, split or merge. If this node is eligible for both
//! groups, the source keeps the addresses until the target has the lease, and never removes what
//! the target now holds. Otherwise the target's candidates are notified.

use super::{Effect, GroupState, Leases, Placement, Step, work::Work};
use lvs_model::VipName;
use crate::lease::{HolderEvent, HolderState, LeaseMessage};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

impl Leases {
    /// Passes addresses to targets that now hold them, and keeps those that a target may still win.
    pub(super) fn settle_heirs(&mut self, step: &mut Step) {
        let Some(until) = self.moving_until else { return };
        let in_time = step.at.now < until;
        let (mut heirs, mut succeeded) = (BTreeSet::new(), BTreeSet::new());
        for former in self.groups_here.keys().cloned().collect::<Vec<_>>() {
            let (mut ceded, mut kept) = (BTreeSet::new(), BTreeSet::new());
            // A pending installation could add the address again.
            let is_settled = self.groups_here.get(&former).is_some_and(|state| !state.is_under_way());
            for (place, heir) in self.inheritances(&former) {
                let Some(state) = self.groups_here.get(&heir) else { continue };
                if is_settled && state.held_at().is_some_and(|places| places.contains(&place)) {
                    ceded.insert(place);
                    succeeded.insert(heir);
                } else if in_time && may_come_to_hold(state) {
                    kept.insert(place.1);
                    heirs.insert(heir);
                }
            }
            let Some(state) = self.groups_here.get_mut(&former) else { continue };
            if state.cede(&ceded) {
                step.queue.push_back(Work::Holder(former.clone(), HolderEvent::Addresses(state.asked_for())));
            }
            state.keep(kept);
        }
        // The source group may have been the last to set their lifetimes.
        self.groups_here.iter_mut().filter(|(group, _)| succeeded.contains(*group)).for_each(|(_, state)| state.refresh_soon());
        for group in self.groups_here.keys() {
            step.queue.push_back(Work::Holder(group.clone(), HolderEvent::Inherits(heirs.contains(group))));
        }
        if heirs.is_empty() {
            self.moving_until = None;
        }
    }

    /// The installed addresses of `source` that now belong to another group on this node, with that
    /// group.
    fn inheritances(&self, former: &VipName) -> BTreeMap<Placement, VipName> {
        let Some(state) = self.groups_here.get(former) else { return BTreeMap::new() };
        // A leaving group is recreated under the same name as a different kind of group.
        let is_its_own = |place: &Placement| self.wants(former) && !state.is_leaving() && state.is_of_the_rules(place);
        let heir = |place: &Placement| {
            let has =
                |(name, state): &(&VipName, &GroupState)| *name != former && self.wants(name) && state.is_of_the_rules(place);
            self.groups_here.iter().find(has).map(|(name, _)| name.clone())
        };
        let leaving = state.placed().iter().filter(|place| !is_its_own(place));
        leaving.filter_map(|place| Some((place.clone(), heir(place)?))).collect()
    }

    /// Post-processes the effects from index `from` on: protects other groups' addresses from
    /// removal, and times removals.
    pub(super) fn see_to_acts(&mut self, from: usize, step: &mut Step) {
        for act in step.acts.iter_mut().skip(from) {
            self.spare_others(act);
            self.note_removal(act, step.at.now);
        }
    }

    /// Drops addresses that another group keeps from a removal. That group is responsible for them
    /// from now on.
    fn spare_others(&mut self, act: &mut Effect) {
        let (group, leaving) = match act {
            Effect::Remove { group, places, .. } => (group, places),
            Effect::Install { group, stale, .. } if !stale.is_empty() => (group, stale),
            Effect::Install { .. }
            | Effect::Send { .. }
            | Effect::Extend { .. }
            | Effect::Close { .. }
            | Effect::Announce { .. }
            | Effect::Probe { .. }
            | Effect::Advertise { .. } => return,
        };
        for (_, other) in self.groups_here.iter_mut().filter(|(name, _)| *name != group) {
            let before = leaving.len();
            leaving.retain(|place| !other.stays(place));
            if leaving.len() < before {
                other.refresh_soon();
            }
        }
    }

    /// Tells the voters about removed addresses, and notes the groups that now own them.
    pub(super) fn have_gone(&mut self, group: &VipName, gone: &BTreeSet<Placement>, step: &mut Step) {
        let Some(state) = self.groups_here.get(group) else { return };
        if gone.is_empty() {
            return;
        }
        step.queue.push_back(Work::Holder(group.clone(), HolderEvent::Addresses(state.asked_for())));
        let gone: BTreeSet<IpAddr> = gone.iter().map(|(_, address)| *address).collect();
        let others = self.orders.iter().filter(|(name, order)| *name != group && !order.group.addresses.is_disjoint(&gone));
        self.passed_on.extend(others.map(|(name, _)| name.clone()));
    }

    /// Tells the other candidates of those groups that the addresses are free.
    pub(super) fn pass_on(&mut self, step: &mut Step) {
        for group in std::mem::take(&mut self.passed_on) {
            let Some(order) = self.orders.get(&group) else { continue };
            for to in order.candidates.iter().filter(|node| **node != self.me) {
                step.post(self.me, &self.addresses, *to, LeaseMessage::HandOver { group: group.clone(), first: None });
            }
        }
    }
}

/// Returns true if this node may still win a newly configured group. Another holder would not
/// release it for this node.
fn may_come_to_hold(state: &GroupState) -> bool {
    match state.state() {
        HolderState::Asking => !state.is_elsewhere(),
        HolderState::Holding { .. } | HolderState::Removing => true,
        HolderState::Idle | HolderState::Retired => false,
    }
}
