//! Drives the virtual routers of all VRRP groups.

use super::{Leases, Step, deadlines::is_due, work::Work};
use crate::{
    guard::{
        group_state::{GroupState, Participation, ReceivedAdvertisement, VrrpEvent},
        problem::GuardProblem,
    },
    lease::HolderEvent,
};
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
        let listening = self.groups.values().filter_map(GroupState::listens_on);
        listening.map(|(interface, is_ipv4)| (interface.to_owned(), is_ipv4)).collect()
    }

    pub fn vrrp_sources(&self) -> &VrrpSources {
        &self.vrrp_sources
    }

    pub fn vrrp_listeners(&self) -> &VrrpInterest {
        &self.vrrp_listeners
    }

    /// A problem for each group whose advertisements cannot be sent.
    pub fn vrrp_send_problems(&self) -> impl Iterator<Item = GuardProblem> {
        self.groups.values().filter_map(GroupState::vrrp_send_problem)
    }

    /// A problem for each mismatched router that shares a group's VRID.
    pub fn vrrp_mismatches(&self) -> impl Iterator<Item = GuardProblem> {
        self.groups.values().flat_map(GroupState::vrrp_mismatches)
    }

    /// Blockers for VRRP groups without a source address.
    pub(super) fn sourceless_routers(&self) -> impl Iterator<Item = (VipName, String)> {
        let sourceless = self
            .groups
            .iter()
            .filter(|(group, state)| state.uses_vrrp() && !self.vrrp_sources.contains_key(*group));
        sourceless.map(|(group, _)| {
            (group.clone(), "its interface has no source address for VRRP".to_owned())
        })
    }

    /// Blockers for VRRP groups with a failing track.
    pub(super) fn faulty_routers(&self) -> impl Iterator<Item = (VipName, String)> {
        let faulty = self
            .groups
            .iter()
            .filter(|(group, state)| state.uses_vrrp() && self.fitness_for(group) == Fitness::NONE);
        faulty.map(|(group, _)| {
            (group.clone(), "a failing track puts it in VRRP FAULT state".to_owned())
        })
    }

    pub(super) fn set_vrrp_sources(&mut self, sources: VrrpSources, step: &mut Step) {
        self.vrrp_sources = sources;
        self.tick_all_routers(step);
    }

    pub(super) fn set_vrrp_listeners(&mut self, listeners: VrrpInterest, step: &mut Step) {
        self.vrrp_listeners = listeners;
        self.tick_all_routers(step);
    }

    fn tick_all_routers(&self, step: &mut Step) {
        let by_vrrp = self.groups.iter().filter(|(_, state)| state.uses_vrrp());
        step.queue.extend(by_vrrp.map(|(group, _)| Work::Vrrp(group.clone(), VrrpEvent::Tick)));
    }

    /// The work for a switchover. With VRRP, priorities choose the successor.
    pub(super) fn switchover(&self, group: VipName, to: NodeId) -> Work {
        if self.groups.get(&group).is_some_and(GroupState::uses_vrrp) {
            Work::Vrrp(group, VrrpEvent::GiveWay)
        } else {
            Work::Holder(group, HolderEvent::SwitchOver(to))
        }
    }

    /// Returns true if an advertisement is for one of this node's virtual routers.
    pub fn wants_advert(&self, advert: &ReceivedAdvertisement) -> bool {
        self.groups.values().any(|state| state.concerns(advert))
    }

    /// Returns true if any configured group uses this VRID on the interface.
    pub fn has_vrid(&self, interface: &str, vrid: u8) -> bool {
        let mut groups = self
            .specs
            .values()
            .map(|spec| &spec.group)
            .filter(|group| group.interface == interface);
        groups.any(|group| group.vrrp.as_ref().is_some_and(|instance| instance.vrid == vrid))
    }

    pub(super) fn receive_advert(&self, advert: &ReceivedAdvertisement, step: &mut Step) {
        let concerned = self.groups.iter().filter(|(_, state)| state.concerns(advert));
        step.queue.extend(
            concerned
                .map(|(group, _)| Work::Vrrp(group.clone(), VrrpEvent::Received(advert.clone()))),
        );
    }

    /// Ticks the routers that are due among these groups.
    pub(super) fn tick_routers(&self, due: &[VipName], step: &mut Step) {
        let now = step.at.now;
        let is_due = |group: &&VipName| {
            self.groups.get(*group).is_some_and(|state| is_due(state.vrrp_deadline(), now))
        };
        step.queue.extend(
            due.iter().filter(is_due).map(|group| Work::Vrrp(group.clone(), VrrpEvent::Tick)),
        );
    }

    pub(super) fn step_router(&mut self, group: &VipName, event: VrrpEvent, step: &mut Step) {
        if !self.groups.get(group).is_some_and(GroupState::uses_vrrp) {
            return;
        }
        let participation = Participation {
            eligible: self.vrrp_fitness(group),
            source: self.vrrp_sources.get(group).copied(),
            can_receive: self.can_receive_vrrp(group),
        };
        let Some(state) = self.groups.get_mut(group) else { return };
        let from = step.effects.len();
        self.deadlines_changed = true;
        for action in state.step_vrrp(event, participation, step.at.now, step.at.unix) {
            step.apply(self.me, &self.peers, action);
        }
        self.groups_changed |= state.is_retired();
        self.review_effects(from, step);
        self.propagate_to_sync_group(group, step);
    }

    /// Returns true if the group's advertisements can be received.
    fn can_receive_vrrp(&self, group: &VipName) -> bool {
        let link = self.groups.get(group).and_then(GroupState::vrrp_link);
        link.is_some_and(|(interface, is_ipv4)| {
            self.vrrp_listeners.contains(&(interface.to_owned(), is_ipv4))
        })
    }

    /// This node's fitness for a VRRP group, or `None` if it is not eligible.
    fn vrrp_fitness(&self, group: &VipName) -> Option<Fitness> {
        let stays = self.groups.get(group).is_some_and(|state| !state.is_leaving());
        let eligible = stays && self.wants(group) && self.is_ready(group);
        Some(self.sync_group_fitness(group)).filter(|fitness| eligible && *fitness > Fitness::NONE)
    }
}
