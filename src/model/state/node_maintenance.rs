//! Node maintenance: evacuated members, and the servers drained with them.

use super::{
    apply::CommandRefusal,
    state::{ClusterState, NodeMaintenance, Target},
};
use crate::{Halt, MaintenanceChange, NodeId, NodeName};
use std::collections::BTreeSet;

impl ClusterState {
    /// True if the node is in maintenance. A director then holds no VIPs.
    pub fn is_in_maintenance(&self, node: &NodeName) -> bool {
        self.nodes_in_maintenance.contains_key(node)
    }

    /// The node whose maintenance keeps a server drained.
    pub fn drained_by_node(&self, target: &Target) -> Option<&NodeName> {
        let is_drained = self.maintenance.get(target)?.halt?.value == Halt::Drained;
        self.nodes_in_maintenance
            .iter()
            .find(|(_, node)| is_drained && node.drained.contains(target))
            .map(|(name, _)| name)
    }

    /// The real servers that run on this member.
    pub fn servers_of(&self, node: &NodeName) -> BTreeSet<Target> {
        let servers = self
            .rules
            .targets()
            .filter(|(_, _, server)| self.node_of(server).is_some_and(|of| of.name == *node));
        servers.map(|(target, _, _)| target).collect()
    }

    /// True if `name` is the only director not in maintenance.
    fn is_last_in_service(&self, name: &NodeName) -> bool {
        self.directors()
            .map(|node| &node.name)
            .filter(|node| !self.is_in_maintenance(node))
            .eq([name])
    }

    /// The last-director check must happen here, in log order: two concurrent requests would each
    /// see the other director still in service.
    pub(super) fn begin_maintenance(
        &mut self,
        name: &NodeName,
        force: bool,
        unix_s: u64,
    ) -> Result<NodeId, CommandRefusal> {
        // VRRP groups can fail over to non-members.
        let has_leases = self.rules.vips.values().any(|group| group.vrrp.is_none());
        if !force && has_leases && self.is_last_in_service(name) {
            return Err(CommandRefusal::LastInService(name.clone()));
        }
        let id = self
            .nodes
            .get(name)
            .map(|node| node.id)
            .ok_or_else(|| CommandRefusal::NoSuchNode(name.clone()))?;
        let new = NodeMaintenance { since_unix_s: unix_s, drained: BTreeSet::new() };
        self.nodes_in_maintenance.entry(name.clone()).or_insert(new);
        self.sync_node_drains();
        Ok(id)
    }

    /// Also enables the servers that were drained with the node.
    pub(super) fn end_maintenance(
        &mut self,
        name: &NodeName,
        unix_s: u64,
    ) -> Result<NodeId, CommandRefusal> {
        let id = self
            .nodes
            .get(name)
            .map(|node| node.id)
            .ok_or_else(|| CommandRefusal::NoSuchNode(name.clone()))?;
        let drained =
            self.nodes_in_maintenance.remove(name).map(|of| of.drained).unwrap_or_default();
        self.undrain(drained, unix_s);
        Ok(id)
    }

    /// Enables servers that were drained with their node, unless their override has changed since.
    fn undrain(&mut self, drained: BTreeSet<Target>, unix_s: u64) {
        for target in drained {
            let halt = self.maintenance.get(&target).and_then(|overrides| overrides.halt);
            if halt.is_some_and(|halt| halt.value == Halt::Drained) {
                self.set_override(&target, MaintenanceChange::Enable, unix_s);
            }
        }
    }

    /// Drains the servers of nodes in maintenance, unless they are already drained or disabled.
    /// Call it whenever the configuration or the set of such nodes changes.
    pub(super) fn sync_node_drains(&mut self) {
        let mut in_maintenance = std::mem::take(&mut self.nodes_in_maintenance);
        let servers: Vec<BTreeSet<Target>> =
            in_maintenance.keys().map(|name| self.servers_of(name)).collect();
        // First enable servers that moved to another node. If that node is also in maintenance, the
        // second pass drains them again.
        for (maintenance, servers) in in_maintenance.values_mut().zip(&servers) {
            let drained = std::mem::take(&mut maintenance.drained);
            let (still_there, gone): (BTreeSet<Target>, BTreeSet<Target>) =
                drained.into_iter().partition(|target| servers.contains(target));
            maintenance.drained = still_there;
            self.undrain(gone, maintenance.since_unix_s);
        }
        for (maintenance, servers) in in_maintenance.values_mut().zip(&servers) {
            for target in servers {
                let is_free =
                    self.maintenance.get(target).is_none_or(|overrides| overrides.halt.is_none());
                if is_free && maintenance.drained.insert(target.clone()) {
                    self.set_override(target, MaintenanceChange::Drain, maintenance.since_unix_s);
                }
            }
        }
        self.nodes_in_maintenance = in_maintenance;
    }
}
