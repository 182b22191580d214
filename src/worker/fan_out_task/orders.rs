//! Sends the peer keys and the VIP groups to the guard.

use super::{FanOut, interfaces};
use crate::projections;
use lvs_model::state::{ClusterState, security::PeerKeys};
use lvs_vip::guard::{GuardGone, protocol::GroupSpec};
use std::sync::Arc;

impl FanOut {
    /// The VIP groups for the guard. Logs interfaces that disappear or return.
    pub(super) fn groups(&mut self, state: &ClusterState) -> Vec<GroupSpec> {
        let (interfaces, absent) = interfaces(state, &self.config);
        for interface in absent.difference(&self.sent.absent) {
            tracing::warn!(node = %self.config.node, interface, "interface is missing: other directors serve its VIP groups until it appears");
        }
        for interface in self.sent.absent.difference(&absent) {
            tracing::info!(node = %self.config.node, interface, "interface is no longer missing");
        }
        let groups = projections::group_specs(state, &self.config.node, &interfaces, &absent);
        self.sent.absent = absent;
        groups
    }

    /// Sends nothing until there is a key, since no datagram could be authenticated anyway.
    pub(super) fn send_peer_keys(&mut self, peer_keys: &Arc<PeerKeys>) -> Result<(), GuardGone> {
        // The other fields concern only gossip.
        let is_known = |told: &Arc<PeerKeys>| {
            told.keyring == peer_keys.keyring && told.members == peer_keys.members
        };
        if peer_keys.keyring.keys.is_empty() || self.sent.peer_keys.as_ref().is_some_and(is_known) {
            return Ok(());
        }
        self.sinks.guard.peer_keys(peer_keys.keyring.clone(), projections::guards(peer_keys))?;
        self.sent.peer_keys = Some(peer_keys.clone());
        Ok(())
    }

    /// Sends nothing until the state is loaded: an empty configuration would release the VIPs.
    pub(super) fn send_groups(
        &mut self,
        loaded: bool,
        groups: &Arc<Vec<GroupSpec>>,
    ) -> Result<(), GuardGone> {
        let (findings, ownership) =
            (self.sources.tracks.borrow().clone(), self.sources.ownership.borrow());
        let weighed = self.sent.groups_inputs.as_ref();
        if !loaded
            || weighed.is_some_and(|(of, by, held)| {
                of == groups && *by == findings && *held == *ownership
            })
        {
            return Ok(());
        }
        let mut orders = groups.to_vec();
        projections::apply_tracks(&mut orders, &self.config.tracks, &findings, &ownership);
        self.sent.groups_inputs = Some((groups.clone(), findings, ownership.clone()));
        if self.sent.groups.as_ref() != Some(&orders) {
            self.sinks.guard.groups(orders.clone())?;
            self.sent.groups = Some(orders);
        }
        Ok(())
    }
}
