//! Sends the peer keys and the VIP groups to the guard.

use super::{FanOut, interfaces};
use crate::projections;
use lvs_vip::guard::{GuardGone, protocol::GroupOrder};
use lvs_model::state::{ClusterState, security::PeerKeys};
use std::sync::Arc;

impl FanOut {
    /// The VIP groups for the guard. Logs interfaces that disappear or return.
    pub(super) fn groups(&mut self, state: &ClusterState) -> Vec<GroupOrder> {
        let (interfaces, absent) = interfaces(state, &self.config);
        for interface in absent.difference(&self.told.absent) {
            tracing::warn!(node = %self.config.node, interface, "interface is missing: other directors serve its VIP groups until it appears");
        }
        for interface in self.told.absent.difference(&absent) {
            tracing::info!(node = %self.config.node, interface, "interface is no longer missing");
        }
        let groups = projections::guard_orders(state, &self.config.node, &interfaces, &absent);
        self.told.absent = absent;
        groups
    }

    /// Sends nothing until there is a key, since no datagram could be authenticated anyway.
    pub(super) fn tell_guard_who_speaks(&mut self, speakers: &Arc<PeerKeys>) -> Result<(), GuardGone> {
        // The other fields concern only gossip.
        let is_known = |told: &Arc<PeerKeys>| told.keyring == speakers.keyring && told.members == speakers.members;
        if speakers.keyring.keys.is_empty() || self.told.speakers.as_ref().is_some_and(is_known) {
            return Ok(());
        }
        self.sinks.guard.speakers(speakers.keyring.clone(), projections::guards(speakers))?;
        self.told.speakers = Some(speakers.clone());
        Ok(())
    }

    /// Sends nothing until the state is loaded: an empty configuration would release the VIPs.
    pub(super) fn tell_groups(&mut self, loaded: bool, groups: &Arc<Vec<GroupOrder>>) -> Result<(), GuardGone> {
        let (findings, ownership) = (self.sources.tracks.borrow().clone(), self.sources.ownership.borrow());
        let weighed = self.told.weighed.as_ref();
        if !loaded || weighed.is_some_and(|(of, by, held)| of == groups && *by == findings && *held == *ownership) {
            return Ok(());
        }
        let mut orders = groups.to_vec();
        projections::weigh(&mut orders, &self.config.tracks, &findings, &ownership);
        self.told.weighed = Some((groups.clone(), findings, ownership.clone()));
        if self.told.groups.as_ref() != Some(&orders) {
            self.sinks.guard.groups(orders.clone())?;
            self.told.groups = Some(orders);
        }
        Ok(())
    }
}
