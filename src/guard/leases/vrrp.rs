//! The virtual routers of groups whose holder is found by VRRP: who is told what, and what the guard listens for.

use super::{Leases, Step, deadlines::is_due, work::Work};
use crate::{
    guard::group_state::{GroupState, HeardAdvertisement, Part, VrrpEvent},
    guard::problem::GuardProblem,
    model::{Fitness, NodeId, VipName},
    vip::HolderEvent,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// The interfaces on which advertisements are listened for, each with whether that is by IPv4.
pub type VrrpInterest = BTreeSet<(String, bool)>;

/// The address from which this node speaks VRRP for each group. A group whose interface has none is not named.
pub type VrrpSources = BTreeMap<VipName, IpAddr>;

impl Leases {
    /// What the guard listens for by VRRP now.
    pub fn vrrp_interest(&self) -> VrrpInterest {
        let listening = self.groups_here.values().filter_map(GroupState::listens_on);
        listening.map(|(interface, is_ipv4)| (interface.to_owned(), is_ipv4)).collect()
    }

    /// What was last told by [`LeaseEvent::VrrpSources`](super::LeaseEvent::VrrpSources).
    pub fn vrrp_sources(&self) -> &VrrpSources {
        &self.vrrp_sources
    }

    /// What was last told by [`LeaseEvent::VrrpEars`](super::LeaseEvent::VrrpEars).
    pub fn vrrp_ears(&self) -> &VrrpInterest {
        &self.vrrp_ears
    }

    /// Groups for which this node's own advertisements do not go out, one line each.
    pub fn unsent(&self) -> impl Iterator<Item = GuardProblem> {
        self.groups_here.values().filter_map(GroupState::unsent)
    }

    /// What is wrong with other routers that have the id of a group, one line each.
    pub fn strangers(&self) -> impl Iterator<Item = GuardProblem> {
        self.groups_here.values().flat_map(GroupState::strangers)
    }

    /// Groups that this node cannot hold because it has no address to speak VRRP from, and why.
    pub(super) fn mute_routers(&self) -> impl Iterator<Item = (VipName, String)> {
        let mute = self.groups_here.iter().filter(|(group, state)| state.is_by_vrrp() && !self.vrrp_sources.contains_key(*group));
        mute.map(|(group, _)| (group.clone(), "its interface has no address of its own from which VRRP can be spoken".to_owned()))
    }

    /// Groups in which this node takes no part because of what it watches on itself, and why.
    pub(super) fn faulty_routers(&self) -> impl Iterator<Item = (VipName, String)> {
        let faulty =
            self.groups_here.iter().filter(|(group, state)| state.is_by_vrrp() && self.fitness_for(group) == Fitness::NONE);
        faulty.map(|(group, _)| (group.clone(), "one of its tracks fails, which by VRRP is a fault".to_owned()))
    }

    pub(super) fn vrrp_sources_are(&mut self, sources: VrrpSources, step: &mut Step) {
        self.vrrp_sources = sources;
        self.look_at_routers(step);
    }

    pub(super) fn vrrp_ears_are(&mut self, ears: VrrpInterest, step: &mut Step) {
        self.vrrp_ears = ears;
        self.look_at_routers(step);
    }

    fn look_at_routers(&self, step: &mut Step) {
        let by_vrrp = self.groups_here.iter().filter(|(_, state)| state.is_by_vrrp());
        step.queue.extend(by_vrrp.map(|(group, _)| Work::Vrrp(group.clone(), VrrpEvent::Look)));
    }

    /// What has a group go to another director. By VRRP priorities say which one follows.
    pub(super) fn switchover(&self, group: VipName, to: NodeId) -> Work {
        if self.groups_here.get(&group).is_some_and(GroupState::is_by_vrrp) {
            Work::Vrrp(group, VrrpEvent::GiveWay)
        } else {
            Work::Holder(group, HolderEvent::SwitchOver(to))
        }
    }

    /// Whether an advertisement is for a virtual router of this node.
    pub fn is_concerned(&self, heard: &HeardAdvertisement) -> bool {
        self.groups_here.values().any(|state| state.concerns(heard))
    }

    /// Whether a group of the rules has this VRRP id on that interface, whoever may hold it.
    pub fn has_vrid(&self, interface: &str, vrid: u8) -> bool {
        let mut groups = self.orders.values().map(|order| &order.group).filter(|group| group.interface == interface);
        groups.any(|group| group.vrrp.as_ref().is_some_and(|instance| instance.vrid == vrid))
    }

    pub(super) fn hear_router(&self, heard: &HeardAdvertisement, step: &mut Step) {
        let concerned = self.groups_here.iter().filter(|(_, state)| state.concerns(heard));
        step.queue.extend(concerned.map(|(group, _)| Work::Vrrp(group.clone(), VrrpEvent::Heard(heard.clone()))));
    }

    /// Of these groups, those whose virtual router is due.
    pub(super) fn tick_routers(&self, due: &[VipName], step: &mut Step) {
        let now = step.at.now;
        let is_due = |group: &&VipName| self.groups_here.get(*group).is_some_and(|state| is_due(state.vrrp_deadline(), now));
        step.queue.extend(due.iter().filter(is_due).map(|group| Work::Vrrp(group.clone(), VrrpEvent::Look)));
    }

    pub(super) fn step_router(&mut self, group: &VipName, event: VrrpEvent, step: &mut Step) {
        if !self.groups_here.get(group).is_some_and(GroupState::is_by_vrrp) {
            return;
        }
        let part =
            Part { may: self.may_route(group), source: self.vrrp_sources.get(group).copied(), hears: self.hears_routers(group) };
        let Some(state) = self.groups_here.get_mut(group) else { return };
        let from = step.acts.len();
        self.touched = true;
        for wish in state.step_vrrp(event, part, step.at.now, step.at.unix) {
            step.fulfil(self.me, &self.addresses, wish);
        }
        self.unsettled |= state.is_retired();
        self.see_to_acts(from, step);
        self.move_together(group, step);
    }

    /// Whether the other routers of the group can be heard.
    fn hears_routers(&self, group: &VipName) -> bool {
        let link = self.groups_here.get(group).and_then(GroupState::vrrp_link);
        link.is_some_and(|(interface, is_ipv4)| self.vrrp_ears.contains(&(interface.to_owned(), is_ipv4)))
    }

    /// How fit this node is to hold the group by VRRP; `None`: it is not to have it.
    fn may_route(&self, group: &VipName) -> Option<Fitness> {
        let stays = self.groups_here.get(group).is_some_and(|state| !state.is_leaving());
        let may = stays && self.wants(group) && self.is_ready(group);
        Some(self.fitness_together(group)).filter(|fitness| may && *fitness > Fitness::NONE)
    }
}
