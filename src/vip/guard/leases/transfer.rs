//! Moves addresses between groups after a rename, split or merge. If this node is eligible for both
//! groups, the source keeps the addresses until the target has the lease, and never removes what
//! the target now holds. Otherwise the target's candidates are notified.

use super::{Effect, GroupState, Leases, Placement, Step, work::Work};
use crate::lease::{HolderEvent, HolderState, LeaseMessage};
use lvs_model::VipName;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

impl Leases {
    /// Passes addresses to targets that now hold them, and keeps those that a target may still win.
    pub(super) fn settle_transfers(&mut self, step: &mut Step) {
        let Some(until) = self.transfer_until else { return };
        let in_time = step.at.now < until;
        let (mut targets, mut succeeded) = (BTreeSet::new(), BTreeSet::new());
        for source in self.groups.keys().cloned().collect::<Vec<_>>() {
            let (mut ceded, mut kept) = (BTreeSet::new(), BTreeSet::new());
            // A pending installation could add the address again.
            let is_settled = self.groups.get(&source).is_some_and(|state| !state.is_pending());
            for (place, target) in self.pending_transfers(&source) {
                let Some(state) = self.groups.get(&target) else { continue };
                if is_settled
                    && state.settled_places().is_some_and(|places| places.contains(&place))
                {
                    ceded.insert(place);
                    succeeded.insert(target);
                } else if in_time && may_win(state) {
                    kept.insert(place.1);
                    targets.insert(target);
                }
            }
            let Some(state) = self.groups.get_mut(&source) else { continue };
            if state.cede(&ceded) {
                step.queue.push_back(Work::Holder(
                    source.clone(),
                    HolderEvent::Addresses(state.requested_addresses()),
                ));
            }
            state.keep_for_transfer(kept);
        }
        // The source group may have been the last to set their lifetimes.
        self.groups
            .iter_mut()
            .filter(|(group, _)| succeeded.contains(*group))
            .for_each(|(_, state)| state.refresh_soon());
        for group in self.groups.keys() {
            step.queue.push_back(Work::Holder(
                group.clone(),
                HolderEvent::AwaitsTransfer(targets.contains(group)),
            ));
        }
        if targets.is_empty() {
            self.transfer_until = None;
        }
    }

    /// The installed addresses of `source` that now belong to another group on this node, with that
    /// group.
    fn pending_transfers(&self, source: &VipName) -> BTreeMap<Placement, VipName> {
        let Some(state) = self.groups.get(source) else { return BTreeMap::new() };
        // A leaving group is recreated under the same name as a different kind of group.
        let is_its_own = |place: &Placement| {
            self.wants(source) && !state.is_leaving() && state.is_configured(place)
        };
        let target = |place: &Placement| {
            let has = |(name, state): &(&VipName, &GroupState)| {
                *name != source && self.wants(name) && state.is_configured(place)
            };
            self.groups.iter().find(has).map(|(name, _)| name.clone())
        };
        let leaving = state.placed().iter().filter(|place| !is_its_own(place));
        leaving.filter_map(|place| Some((place.clone(), target(place)?))).collect()
    }

    /// Post-processes the effects from index `from` on: protects other groups' addresses from
    /// removal, and times removals.
    pub(super) fn review_effects(&mut self, from: usize, step: &mut Step) {
        for effect in step.effects.iter_mut().skip(from) {
            self.protect_other_groups(effect);
            self.note_removal(effect, step.at.now);
        }
    }

    /// Drops addresses that another group keeps from a removal. That group is responsible for them
    /// from now on.
    fn protect_other_groups(&mut self, effect: &mut Effect) {
        let (group, leaving) = match effect {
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
        for (_, other) in self.groups.iter_mut().filter(|(name, _)| *name != group) {
            let before = leaving.len();
            leaving.retain(|place| !other.keeps(place));
            if leaving.len() < before {
                other.refresh_soon();
            }
        }
    }

    /// Tells the voters about removed addresses, and notes the groups that now own them.
    pub(super) fn on_addresses_removed(
        &mut self,
        group: &VipName,
        gone: &BTreeSet<Placement>,
        step: &mut Step,
    ) {
        let Some(state) = self.groups.get(group) else { return };
        if gone.is_empty() {
            return;
        }
        step.queue.push_back(Work::Holder(
            group.clone(),
            HolderEvent::Addresses(state.requested_addresses()),
        ));
        let gone: BTreeSet<IpAddr> = gone.iter().map(|(_, address)| *address).collect();
        let others = self
            .specs
            .iter()
            .filter(|(name, spec)| *name != group && !spec.group.addresses.is_disjoint(&gone));
        self.freed_groups.extend(others.map(|(name, _)| name.clone()));
    }

    /// Tells the other candidates of those groups that the addresses are free.
    pub(super) fn notify_freed_groups(&mut self, step: &mut Step) {
        for group in std::mem::take(&mut self.freed_groups) {
            let Some(spec) = self.specs.get(&group) else { continue };
            for to in spec.candidates.iter().filter(|node| **node != self.me) {
                step.post(
                    self.me,
                    &self.peers,
                    *to,
                    LeaseMessage::HandOver { group: group.clone(), first: None },
                );
            }
        }
    }
}

/// Returns true if this node may still win a newly configured group. Another holder would not
/// release it for this node.
fn may_win(state: &GroupState) -> bool {
    match state.state() {
        HolderState::Requesting => !state.is_held_elsewhere(),
        HolderState::Holding { .. } | HolderState::Removing => true,
        HolderState::Idle | HolderState::Retired => false,
    }
}
