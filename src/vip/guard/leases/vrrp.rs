//! Drives the virtual routers of all VRRP groups.

use super::{Leases, Step, deadlines::is_due, work::Work};
use crate::{guard::{group_state::{GroupState, HeardAdvertisement, Part, VrrpEvent}, problem::GuardProblem}, lease::HolderEvent};
use lvs_model::{Fitness, NodeId, VipName};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// The interfaces on which to listen for advertisements, each with a flag for IPv4.
pub type VrrpInterest = BTreeSet<(String, bool)>;

/// The source address of each VRRP group. Groups whose interface has none are absent.
pub type VrrpSources = BTreeMap<VipName, IpAddr>;

impl Leases {
    /// The interfaces to listen on now.
    pub fn vrrp_interest(&self) -> VrrpInterest {
        let listening = self.groups_here.values().filter_map(GroupState::listens_on);
        listening.map(|(interface, is_ipv4)| (interface.to_owned(), is_ipv4)).collect()
    }

    pub fn vrrp_sources(&self) -> &VrrpSources {
        &self.vrrp_sources
    }

    pub fn vrrp_ears(&self) -> &VrrpInterest {
        &self.vrrp_ears
    }

    /// A problem for each group whose advertisements cannot be sent.
    pub fn unsent(&self) -> impl Iterator<Item = GuardProblem> {
        self.groups_here.values().filter_map(GroupState::unsent)
    }

    /// A problem for each mismatched router that shares a group's VRID.
    pub fn strangers(&self) -> impl Iterator<Item = GuardProblem> {
        self.groups_here.values().flat_map(GroupState::strangers)
    }

    /// Blockers for VRRP groups without a source address.
    pub(super) fn mute_routers(&self) -> impl Iterator<Item = (VipName, String)> {
        let mute = self.groups_here.iter().filter(|(group, state)| state.is_by_vrrp() && !self.vrrp_sources.contains_key(*group));
        mute.map(|(group, _)| (group.clone(), "its interface has no source address for VRRP".to_owned()))
    }

    /// Blockers for VRRP groups with a failing track.
    pub(super) fn faulty_routers(&self) -> impl Iterator<Item = (VipName, String)> {
        let faulty =
            self.groups_here.iter().filter(|(group, state)| state.is_by_vrrp() && self.fitness_for(group) == Fitness::NONE);
        faulty.map(|(group, _)| (group.clone(), "a failing track puts it in VRRP FAULT state".to_owned()))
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

    /// The work for a switchover. With VRRP, priorities choose the successor.
    pub(super) fn switchover(&self, group: VipName, to: NodeId) -> Work {
        if self.groups_here.get(&group).is_some_and(GroupState::is_by_vrrp) {
            Work::Vrrp(group, VrrpEvent::GiveWay)
        } else {
            Work::Holder(group, HolderEvent::SwitchOver(to))
        }
    }

    /// Returns true if an advertisement is for one of this node's virtual routers.
    pub fn is_concerned(&self, heard: &HeardAdvertisement) -> bool {
        self.groups_here.values().any(|state| state.concerns(heard))
    }

    /// Returns true if any configured group uses this VRID on the interface.
    pub fn has_vrid(&self, interface: &str, vrid: u8) -> bool {
        let mut groups = self.orders.values().map(|order| &order.group).filter(|group| group.interface == interface);
        groups.any(|group| group.vrrp.as_ref().is_some_and(|instance| instance.vrid == vrid))
    }

    pub(super) fn hear_router(&self, heard: &HeardAdvertisement, step: &mut Step) {
        let concerned = self.groups_here.iter().filter(|(_, state)| state.concerns(heard));
        step.queue.extend(concerned.map(|(group, _)| Work::Vrrp(group.clone(), VrrpEvent::Heard(heard.clone()))));
    }

    /// Ticks the routers that are due among these groups.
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

    /// Returns true if the group's advertisements can be received.
    fn hears_routers(&self, group: &VipName) -> bool {
        let link = self.groups_here.get(group).and_then(GroupState::vrrp_link);
        link.is_some_and(|(interface, is_ipv4)| self.vrrp_ears.contains(&(interface.to_owned(), is_ipv4)))
    }

    /// This node's fitness for a VRRP group, or `None` if it is not eligible.
    fn may_route(&self, group: &VipName) -> Option<Fitness> {
        let stays = self.groups_here.get(group).is_some_and(|state| !state.is_leaving());
        let may = stays && self.wants(group) && self.is_ready(group);
        Some(self.fitness_together(group)).filter(|fitness| may && *fitness > Fitness::NONE)
    }
}
