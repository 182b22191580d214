//! Ends the connections of a sorry server on the director itself, when it leaves IPVS.
//!
//! Its sockets need no IPVS entry to get their packets, so keep-alive clients would stay on its page.

use crate::kernel::{IpvsService, IpvsStep, ServiceKey, remnants::abort_unserved_sockets};
use lvs_model::Protocol;
use std::{collections::BTreeMap, net::SocketAddr};

/// Call this after `steps`, with the tables that they have left.
pub async fn end_local_sorry_connections(
    steps: &[&IpvsStep],
    tables: &BTreeMap<ServiceKey, IpvsService>,
) {
    let mut services = BTreeMap::new();
    for step in steps {
        if let IpvsStep::RemoveDest(key, dest, _) = step
            && dest.address.is_loopback()
            && let ServiceKey::Address { protocol: Protocol::Tcp, address, port } = *key
            && let Some(service) = tables.get(key)
        {
            let same_port = service.dests.keys().filter(|other| other.port == dest.port);
            let servers = same_port.map(|other| other.address).collect();
            services.insert(SocketAddr::new(address, port), servers);
        }
    }
    if !services.is_empty() {
        abort_unserved_sockets(services).await;
    }
}
