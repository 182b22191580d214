//! Feeds [`UsedPorts`] with the readings of a check, and reports the ports that it finds failing.

use super::services::ServicesByAddress;
use crate::{
    clients::Members,
    monitors::{
        monitor::{Facts, Reading, Readings},
        thresholds::is_full,
        used_ports::UsedPorts,
    },
};
use lvs_dataplane::{
    kernel::{Family, ListedDest, Listing, ServiceKey},
    reconcile::{listed_services, service_keys},
};
use lvs_model::{Code, Fault, Protocol, Service, ServiceName, Subject, state::ClusterState};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

fn clients_lost(facts: &Facts, service: &ServiceName, address: SocketAddr) -> Fault {
    let me = &facts.config.node;
    Fault::warning(
        Code::ConnectionsStall,
        Subject::Service(service.clone()),
        format!(
            "service {service} has lost its clients on {address}: their packets arrive at {me}, \
             but do not reach IPVS"
        ),
        format!(
            "check the firewall of {me} for port {}, including iptables-legacy and any rule that \
             sets the service's mark",
            address.port()
        ),
    )
}

#[derive(Default)]
pub(super) struct LostClients(UsedPorts<ServiceName>);

impl LostClients {
    pub fn needs(&self, facts: &Facts, so_far: &Readings) -> Vec<Reading> {
        let watched = self.watched(facts);
        let ports = watched.iter().map(|(address, _)| (Protocol::Tcp, *address));
        let mut readings = vec![Reading::Attempts(ports.collect())];
        if so_far.attempts.as_ref().is_some_and(|sample| !sample.attempts.is_empty()) {
            let keys = watched.iter().flat_map(|(_, service)| service_keys(&facts.state, service));
            readings.push(Reading::Servers(keys.collect()));
        }
        readings
    }

    /// IPVS has counted `connections` since the previous check.
    pub fn check(
        &mut self,
        facts: &Facts,
        readings: &Readings,
        connections: &BTreeMap<ServiceKey, u64>,
    ) -> Vec<Fault> {
        self.0.count(connections, facts.now);
        if let Some((sample, listing)) = readings.attempts.as_ref().zip(readings.servers.as_ref()) {
            let mut refusing = BTreeSet::new();
            for (address, service) in self.watched(facts) {
                if may_refuse(&facts.state, service, address, listing) {
                    refusing.insert(address);
                }
            }
            self.0.add_attempts(&sample.attempts, &refusing, facts.now);
        }
        if let Some(table) = readings.table() {
            let active = facts.active_services().map(|service| service.vip.clone()).collect();
            let services = ServicesByAddress::new(&facts.state, &active);
            let members = Members::collect(&facts.state, &facts.view);
            let service_at = |address| Some(&services.at(address)?.name);
            self.0.add_sample(table, |source| members.is_client(source), service_at, facts.now);
        }
        let failing = self.0.failing(facts.now).into_iter();
        failing.map(|(service, address)| clients_lost(facts, service, address)).collect()
    }

    fn watched<'a>(&self, facts: &'a Facts) -> Vec<(SocketAddr, &'a Service)> {
        let services = &facts.state.rules.services;
        let ports = self.0.watched(facts.now);
        ports.filter_map(|(address, name)| Some((address, &**services.get(name)?))).collect()
    }
}

/// Whether IPVS itself may have no server for a client of this address.
fn may_refuse(
    state: &ClusterState,
    service: &Service,
    address: SocketAddr,
    listing: &Listing,
) -> bool {
    let is_hashed = service.scheduler.rejects_clients_at_weight_zero(service.scheduler_flags);
    let is_closed = |server: &ListedDest| server.dest.weight == 0 || is_full(server, true);
    let mut listed = listed_services(state, service, listing);
    listed.retain(|one| one.key.family() == Family::from_address(&address.ip()));
    listed.iter().any(|one| {
        one.dests.iter().all(is_closed) || (is_hashed && one.dests.iter().any(is_closed))
    })
}
