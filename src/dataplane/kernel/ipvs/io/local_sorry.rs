//! Ends the connections of a sorry server on the director itself, when it leaves IPVS.
//!
//! Its sockets need no IPVS entry to get their packets, so keep-alive clients would stay on its page.

use crate::kernel::{
    IpvsService, IpvsStep, ServiceKey,
    remnants::{Listener, abort_unserved_sockets},
};
use lvs_model::Protocol;
use std::collections::BTreeMap;

/// Call this after `steps`, with the tables that they have left.
pub async fn end_local_sorry_connections(
    steps: &[&IpvsStep],
    tables: &BTreeMap<ServiceKey, IpvsService>,
) {
    let mut listeners = Vec::new();
    for step in steps {
        if let IpvsStep::RemoveDest(key, dest, _) = step
            && dest.address.is_loopback()
            && let ServiceKey::Address { protocol: Protocol::Tcp, address, port } = *key
            && let Some(service) = tables.get(key)
        {
            let same_port = service.dests.keys().filter(|other| other.port == dest.port);
            let servers = same_port.map(|other| other.address).collect();
            listeners.push(Listener { address, port, servers });
        }
    }
    if !listeners.is_empty() {
        abort_unserved_sockets(listeners).await;
    }
}
