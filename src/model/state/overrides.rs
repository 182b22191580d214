//! Sets drains and weight overrides, and makes them follow their servers across configuration
//! changes.

use super::{
    apply::CommandRefusal,
    state::{ClusterState, RemovedServer, RuleSet, Target},
};
use crate::{Halt, Level, MaintenanceChange, RealServer, ServerSelector, Service};
use std::{collections::BTreeMap, net::SocketAddr};

/// From this level on, overrides follow their servers and `enable` respects node maintenance.
const FOLLOWS_FROM: Level = Level(3);
/// A server that returns within this many seconds gets its overrides back. Later it is more likely
/// a new machine with the old name or address.
const REMEMBERED_S: u64 = 3600;

/// A server that is new in the configuration, or has a new address or port.
#[derive(Clone, Copy)]
struct Arrival<'a> {
    service: &'a Service,
    endpoint: SocketAddr,
    is_service_new: bool,
}

/// The ways to match an arrival to a removed server, best first.
#[derive(Clone, Copy)]
enum MatchRule {
    /// Same service, address and port.
    Endpoint,
    /// Same service and name.
    Name,
    /// Same address and port, in a new service that listens where the removed service did.
    RenamedService,
}

impl ClusterState {
    /// Drains, disables, enables or reweights the servers that `selector` matches.
    pub(super) fn maintain(
        &mut self,
        selector: &ServerSelector,
        change: MaintenanceChange,
        unix_s: u64,
    ) -> Result<(), CommandRefusal> {
        let targets: Vec<Target> = self.rules.select(selector).collect();
        if targets.is_empty() {
            return Err(CommandRefusal::NoSuchServer(selector.clone()));
        }
        targets.iter().for_each(|target| self.set_override(target, change, unix_s));
        let is_weight =
            matches!(change, MaintenanceChange::Weight(_) | MaintenanceChange::ResetWeight);
        if self.level >= FOLLOWS_FROM && !is_weight {
            // An explicit drain outlasts the node's maintenance, and that outlasts an `enable`.
            for target in &targets {
                self.take_node_drain(target);
            }
            self.sync_node_drains();
        }
        Ok(())
    }

    /// Changes the overrides of one server.
    pub(super) fn set_override(&mut self, target: &Target, change: MaintenanceChange, unix_s: u64) {
        let mut overrides = self.maintenance.get(target).copied().unwrap_or_default();
        overrides.change(change, unix_s);
        if overrides.is_empty() {
            self.maintenance.remove(target);
        } else {
            self.maintenance.insert(target.clone(), overrides);
        }
    }

    /// Moves overrides along with their servers after the configuration has changed from `before`.
    pub(super) fn carry_overrides(&mut self, before: &RuleSet, unix_s: u64) {
        if self.level < FOLLOWS_FROM {
            let rules = &self.rules;
            if !self.maintenance.keys().all(|target| rules.server(target).is_some()) {
                self.maintenance.retain(|target, _| rules.server(target).is_some());
            }
            return;
        }
        self.removed_servers
            .retain(|_, removed| unix_s.saturating_sub(removed.unix_s) < REMEMBERED_S);
        self.remember_departures(before, unix_s);
        if !self.removed_servers.is_empty() {
            self.restore_arrivals(before);
        }
    }

    fn remember_departures(&mut self, before: &RuleSet, unix_s: u64) {
        let departed = self
            .maintenance
            .keys()
            .filter(|target| endpoint(before, target) != endpoint(&self.rules, target));
        for target in departed.cloned().collect::<Vec<_>>() {
            let mut overrides = self.maintenance.remove(&target).unwrap_or_default();
            // The node drains the server again if it returns during the maintenance.
            if self.take_node_drain(&target) {
                overrides.halt.take_if(|halt| halt.value == Halt::Drained);
            }
            if let Some((service, server)) =
                before.server(&target).filter(|_| !overrides.is_empty())
            {
                let (listener, endpoint) = (service.listener.clone(), service.endpoint(server));
                self.removed_servers
                    .insert(target, RemovedServer { listener, endpoint, overrides, unix_s });
            }
        }
    }

    fn restore_arrivals(&mut self, before: &RuleSet) {
        let rules = self.rules.clone();
        let arrival = |(target, service, server): (Target, _, &RealServer)| {
            let (now, is_service_new) = (
                Service::endpoint(service, server),
                !before.services.contains_key(&target.service),
            );
            (endpoint(before, &target) != Some(now))
                .then_some((target, Arrival { service, endpoint: now, is_service_new }))
        };
        let mut arrivals: BTreeMap<Target, Arrival<'_>> =
            rules.targets().filter_map(arrival).collect();
        let mut by_endpoint = BTreeMap::<SocketAddr, Vec<Target>>::new();
        for (target, arrival) in &arrivals {
            by_endpoint.entry(arrival.endpoint).or_default().push(target.clone());
        }
        for rule in [MatchRule::Endpoint, MatchRule::Name, MatchRule::RenamedService] {
            self.removed_servers.retain(|former, removed| {
                let is_match = |target: &&Target| {
                    arrivals.get(*target).is_some_and(|arrival| match rule {
                        MatchRule::Endpoint => {
                            target.service == former.service && arrival.endpoint == removed.endpoint
                        }
                        MatchRule::Name => *target == former,
                        MatchRule::RenamedService => {
                            let is_renamed = arrival.is_service_new
                                && !rules.services.contains_key(&former.service);
                            is_renamed && arrival.service.listener == removed.listener
                        }
                    })
                };
                let candidates =
                    by_endpoint.get(&removed.endpoint).into_iter().flatten().chain([former]);
                let Some(target) = candidates.into_iter().find(is_match).cloned() else {
                    return true;
                };
                arrivals.remove(&target);
                self.maintenance.insert(target, removed.overrides);
                false
            });
        }
    }

    /// Forgets that a node's maintenance has drained `target`, and returns whether it had.
    fn take_node_drain(&mut self, target: &Target) -> bool {
        self.nodes_in_maintenance.values_mut().any(|node| node.drained.remove(target))
    }
}

fn endpoint(rules: &RuleSet, target: &Target) -> Option<SocketAddr> {
    rules.server(target).map(|(service, server)| service.endpoint(server))
}

#[cfg(test)]
mod tests;
