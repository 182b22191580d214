//! Drives the fallback state machines of all groups.

use super::{Leases, Step, deadlines::is_due, work::Work};
use crate::{guard::group_state::FallbackRole, lease::FallbackEvent};
use lvs_model::VipName;
use std::{collections::BTreeMap, net::IpAddr};

/// The addresses to watch by ARP or neighbour discovery: interface, address, group.
pub type ArpInterest = BTreeMap<String, BTreeMap<IpAddr, VipName>>;

impl Leases {
    /// The addresses to watch now. Empty while a majority responds.
    pub fn arp_interest(&self) -> ArpInterest {
        let mut interest = ArpInterest::new();
        if !self.in_fallback {
            return interest;
        }
        for (group, state) in &self.groups {
            for (interface, vip) in state.watched_by_fallback() {
                interest.entry(interface.to_owned()).or_default().insert(vip, group.clone());
            }
        }
        interest
    }

    /// The groups in fallback mode, with this node's role.
    pub fn fallbacks(&self) -> BTreeMap<VipName, FallbackRole> {
        self.groups
            .iter()
            .filter_map(|(group, state)| Some((group.clone(), state.fallback_role()?)))
            .collect()
    }

    /// Ticks the fallbacks that are due among these groups.
    pub(super) fn tick_fallbacks(&self, due: &[VipName], step: &mut Step) {
        let now = step.at.now;
        let is_due = |group: &&VipName| {
            self.groups.get(*group).is_some_and(|state| is_due(state.fallback_deadline(), now))
        };
        step.queue.extend(
            due.iter()
                .filter(is_due)
                .map(|group| Work::Fallback(group.clone(), FallbackEvent::Tick)),
        );
    }

    pub(super) fn step_fallback(&mut self, group: &VipName, event: FallbackEvent, step: &mut Step) {
        let Some(state) = self.groups.get_mut(group) else { return };
        let from = step.effects.len();
        self.deadlines_changed = true;
        for action in state.step_fallback(event, step.at.now) {
            step.apply(self.me, &self.peers, action);
        }
        self.groups_changed |= state.is_retired();
        self.review_effects(from, step);
    }
}
