//! Chooses the addresses with which programs reach a service whose VIP this machine has. No I/O.
//!
//! The active director needs another source for direct routing and tunnels, whose servers would
//! respond to themselves. A real server also needs a way out for the services that it does not run,
//! and for its own while it is out of rotation.

use super::{
    Desired, DesiredInput, is_local, is_standby_for, local_servers, own_server, service_keys,
};
use lvs_kernel::{
    Family, ServiceKey,
    nftables::{
        state::{TableId, TablePurpose},
        tables::local_clients::LocalClients,
    },
    sysctls::settings::{Calls, refuse_calls},
};
use lvs_model::{Protocol, RealServer, Service, is_same_network};
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

/// The limit on VIP and port pairs, since the table is compared twice a second.
const MAX_SERVICES: usize = 1024;

/// The way of this machine's calls to one port of a VIP.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    /// Its own IPVS table chooses the server.
    Ipvs,
    /// They go to the active director, since this machine does not run the service.
    Detour,
    /// It runs the service. New calls take the detour only if `is_away`.
    Own { is_away: bool },
}

/// Adds one table for each address of this machine that is used.
pub(super) fn add(input: &DesiredInput<'_>, desired: &mut Desired) {
    let nftables = &input.observed.nftables;
    let mut tables = BTreeMap::<IpAddr, LocalClients>::new();
    let mut ways_out = BTreeMap::new();
    let mut room = MAX_SERVICES;
    for (service, protocol, to, way) in ways(input, desired) {
        let vip = to.ip();
        let found = match way {
            _ if room == 0 => None,
            Way::Ipvs => way_to_server(input, service, vip),
            Way::Detour | Way::Own { .. } => {
                *ways_out.entry(vip).or_insert_with(|| way_to_director(input, desired, vip))
            }
        };
        if way == (Way::Own { is_away: true })
            && (found.is_none() || nftables.local_clients_error.is_some())
        {
            desired.stranded_calls.insert(to);
        }
        let Some((own, remote)) = found else { continue };
        // A server in rotation needs no rules, which would cost its clients time.
        let id = TableId(TablePurpose::LocalClients(own), Family::from_address(&own));
        if way == (Way::Own { is_away: false }) && !nftables.with_detoured_calls.contains(&id) {
            continue;
        }
        room -= 1;
        let table = tables.entry(own).or_default();
        table.services.push((protocol, to));
        table.idle_timeout = input
            .state
            .rules
            .ipvs
            .longest_timeout_s("tcp_timeout")
            .map(|s| Duration::from_secs(s.into()));
        // With IPv6, only a firewall rejects a local source, as firewalld does.
        table.relay = table.relay.or((vip.is_ipv4() || way != Way::Ipvs).then_some(remote));
        if way != Way::Ipvs {
            table.detours.insert(vip, remote);
        }
        if let Way::Own { is_away } = way {
            table.own.push((to, is_away));
        }
    }
    for own in nat_servers(input) {
        tables.entry(own).or_default().is_nat_server = true;
    }
    // In a table of the VIP's, which a move of the VIP does not change.
    for calls in &desired.stray_clients {
        tables.entry(calls.to.ip()).or_default().stale.push(calls.to);
    }
    desired.add_tables(tables.into_iter().map(|(own, clients)| clients.table(own)));
    let stranded = desired.stranded_calls.iter().filter(|to| desired.role_ports.contains_key(to));
    let refused = stranded.copied().map(Calls::own).collect();
    desired.settings.extend(refuse_calls(&refused));
}

/// This director's addresses as a NAT server of a VIP that it does not have.
fn nat_servers(input: &DesiredInput<'_>) -> Vec<IpAddr> {
    let services = input.state.rules.services.values();
    let of_others = services.filter(|service| is_standby_for(input, service));
    let servers = of_others.flat_map(|service| local_servers(input, service));
    servers.filter(|server| server.forward.is_nat()).map(|server| server.address).collect()
}

/// The ports whose calls may need rules.
fn ways<'a>(
    input: &'a DesiredInput<'_>,
    desired: &Desired,
) -> Vec<(&'a Service, Protocol, SocketAddr, Way)> {
    let mut ways = Vec::new();
    let services = input.state.rules.services.values();
    for service in services.filter(|service| service.listener.serves_local_clients()) {
        // Nothing listens at the VIP's port for a server that has a port of its own.
        let runs_here = |port: u16| {
            input.state.destinations(service).any(|server| {
                server.port.is_none_or(|own| own == port) && own_server::is_here(input, server)
            })
        };
        let is_standby = is_standby_for(input, service);
        let mut is_away = BTreeMap::new();
        for key in service_keys(&input.state, service) {
            let ServiceKey::Address { protocol, address, port } = key else { continue };
            let is_in_ipvs = desired.services.contains_key(&key);
            // A standby that is a real server hides the VIP from its own IPVS.
            let would_stay = desired.lo_vips.contains(&address) && (is_standby || !is_in_ipvs);
            let way = match (would_stay, would_stay && runs_here(port)) {
                (true, false) => Way::Detour,
                (true, true) if protocol == Protocol::Tcp => {
                    let family = key.family();
                    let decide = || own_server::must_send_calls_away(input, service, family);
                    Way::Own { is_away: *is_away.entry(family).or_insert_with(decide) }
                }
                _ if is_in_ipvs => Way::Ipvs,
                _ => continue,
            };
            ways.push((&**service, protocol, SocketAddr::new(address, port), way));
        }
    }
    ways
}

/// This director's address in a server's network, or else in the VIP's, and that server's address.
fn way_to_server(
    input: &DesiredInput<'_>,
    service: &Service,
    vip: IpAddr,
) -> Option<(IpAddr, IpAddr)> {
    let mut servers = service
        .servers
        .values()
        .filter(|server| server.forward.needs_vip() && !is_local(input, server));
    let server = servers.find(|server| server.address.is_ipv4() == vip.is_ipv4())?.address;
    let (own, _) = network_of(input, server).or_else(|| network_of(input, vip))?;
    Some((own, server))
}

/// This server's address, and the nearest address to the VIP that is not local. That one has the
/// route that the VIP would have if it were not on `lo`.
fn way_to_director(
    input: &DesiredInput<'_>,
    desired: &Desired,
    vip: IpAddr,
) -> Option<(IpAddr, IpAddr)> {
    let as_server = || {
        let services = input.state.rules.services.values();
        let mut own = services.flat_map(|service| local_servers(input, service));
        let has_family = |own: &&RealServer| own.address.is_ipv4() == vip.is_ipv4();
        own.find(has_family).map(|own| (own.address, 0))
    };
    let (own, prefix) = network_of(input, vip).or_else(as_server)?;
    let is_remote = |near: &IpAddr| {
        is_same_network(own, *near, prefix)
            && is_host(*near, prefix)
            && !desired.lo_vips.contains(near)
            && !input.observed.lo_addresses.contains(near)
            && input.observed.interface_with(*near).is_none()
    };
    let mut near = (1..=u16::MAX).map(|bits| match vip {
        IpAddr::V4(vip) => IpAddr::from(Ipv4Addr::from_bits(vip.to_bits() ^ u32::from(bits))),
        IpAddr::V6(vip) => IpAddr::from(Ipv6Addr::from_bits(vip.to_bits() ^ u128::from(bits))),
    });
    Some((own, near.find(is_remote)?))
}

/// False for the first and the last address of a network, which may have routes of their own.
fn is_host(address: IpAddr, prefix: u8) -> bool {
    let (bits, length) = match address {
        IpAddr::V4(address) => (address.to_bits().into(), Ipv4Addr::BITS),
        IpAddr::V6(address) => (address.to_bits(), Ipv6Addr::BITS),
    };
    u128::trailing_zeros(bits).max(bits.trailing_ones()) + u32::from(prefix) < length
}

/// This machine's address and prefix length in the network of `other`.
fn network_of(input: &DesiredInput<'_>, other: IpAddr) -> Option<(IpAddr, u8)> {
    let mut networks = input.observed.networks.keys().copied();
    networks.find(|(own, prefix)| *own != other && is_same_network(*own, other, *prefix))
}
