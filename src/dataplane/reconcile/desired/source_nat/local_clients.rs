//! Chooses the address from which programs on the active director reach its own services. No I/O.
//!
//! Only direct routing and tunnels need one: their servers have the VIP, and would respond to
//! themselves.

use crate::{
    kernel::{
        ServiceKey,
        settings::{Setting, director::local_clients},
    },
    reconcile::desired::{Desired, DesiredInput, is_local, service_keys},
};
use lvs_model::{Protocol, Service, is_same_network};
use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
};

/// The limit on VIP and port pairs, since the table is read back twice a second.
const MAX_SERVICES: usize = 1024;

/// One setting for each address of this director that is used.
pub(super) fn settings(input: &DesiredInput<'_>, desired: &Desired) -> Vec<Setting> {
    let mut tables = BTreeMap::<IpAddr, (Option<IpAddr>, Vec<(Protocol, SocketAddr)>)>::new();
    let services = input.state.rules.services.values();
    let keys = services.flat_map(|service| {
        service_keys(&input.state, service).into_iter().map(move |key| (service, key))
    });
    for (service, key) in
        keys.filter(|(_, key)| desired.services.contains_key(key)).take(MAX_SERVICES)
    {
        // SCTP carries addresses in its chunks, and a service on all ports would catch the
        // responses.
        let ServiceKey::Address {
            protocol: protocol @ (Protocol::Tcp | Protocol::Udp),
            address,
            port: port @ 1..,
        } = key
        else {
            continue;
        };
        if let Some((own, relay)) = addresses(input, service, address) {
            tables
                .entry(own)
                .or_insert((relay, Vec::new()))
                .1
                .push((protocol, SocketAddr::new(address, port)));
        }
    }
    tables
        .into_iter()
        .map(|(own, (relay, services))| local_clients(own, relay, &services))
        .collect()
}

/// This director's address in a server's network, or else in the VIP's. For IPv4 it also returns
/// that server's address as the relay.
fn addresses(
    input: &DesiredInput<'_>,
    service: &Service,
    vip: IpAddr,
) -> Option<(IpAddr, Option<IpAddr>)> {
    let mut servers = service
        .servers
        .values()
        .filter(|server| server.forward.needs_vip() && !is_local(input, server));
    let server = servers.find(|server| server.address.is_ipv4() == vip.is_ipv4())?.address;
    let in_network_of = |other| {
        input.observed.networks.keys().find(|(own, prefix)| is_same_network(*own, other, *prefix))
    };
    let (own, _) = in_network_of(server).or_else(|| in_network_of(vip))?;
    Some((*own, vip.is_ipv4().then_some(server)))
}
