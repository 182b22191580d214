//! Finds the service of a connection. An entry shows the address and port, but no firewall mark.

use lvs_model::{Listener, Protocol, Service, VipName, state::ClusterState};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};

pub(super) struct ServicesByAddress<'a>(BTreeMap<IpAddr, Vec<&'a Service>>);

impl<'a> ServicesByAddress<'a> {
    pub fn new(state: &'a ClusterState, active: &BTreeSet<VipName>) -> Self {
        let mut services = BTreeMap::<IpAddr, Vec<&Service>>::new();
        for service in state.rules.services.values().filter(|service| active.contains(&service.vip))
        {
            state
                .rules
                .addresses_of(service)
                .into_iter()
                .for_each(|address| services.entry(address).or_default().push(service));
        }
        Self(services)
    }

    pub fn at(&self, vip: SocketAddr) -> Option<&'a Service> {
        let services = self.0.get(&vip.ip())?;
        let on_port = |port: u16| {
            let listens = |service: &&Service| match &service.listener {
                Listener::Ports(Protocol::Tcp, ports) => ports.contains(port),
                _ => false,
            };
            services.iter().copied().find(listens)
        };
        // Scanners leave stuck handshakes on the closed ports of a service that takes all ports,
        // but its clients' completed connections count against them.
        let by_mark = || {
            services.iter().copied().find(|service| matches!(service.listener, Listener::Mark(_)))
        };
        on_port(vip.port()).or_else(by_mark).or_else(|| on_port(0))
    }
}
