//! The settings for `source_nat` on a director, chosen so that other services are unaffected. No
//! I/O.
//!
//! Masquerading needs IPVS to keep conntrack entries. For IPv4 that is a flag of the destination.
//! IPv6 has only the sysctl for all services, so there the table exempts those whose responses
//! bypass the director: conntrack would mark their packets invalid, and delay a reused port by 1 s.

use super::{
    Desired, DesiredInput, dest_key,
    one_way::{FTP, on_all_ports},
    service_keys,
};
use lvs_kernel::{
    DestKey, Family, ServiceKey,
    nftables::{
        state::ConntrackUse,
        tables::source_nat::{SourceNatEntry, table},
    },
    sysctls::settings::{CONNTRACK, RESCHEDULING, Setting, track_all_services},
};
use lvs_model::{ForwardMethod, Listener, RealServer, Service, state::ClusterState};
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

/// Whether the destination needs the conntrack flag.
pub(super) fn needs_conntrack_flag(server: &RealServer) -> bool {
    server.forward == ForwardMethod::SourceNat && server.address.is_ipv4()
}

/// The NAT destinations for which `source_nat` was turned on or off. IPVS sees no change of method,
/// but the responses of their connections lose their way back.
pub fn switched_dests(before: &ClusterState, now: &ClusterState) -> Vec<(ServiceKey, DestKey)> {
    let reached_by = |state: &ClusterState, method| {
        let mut found = BTreeSet::new();
        for service in state.rules.services.values() {
            for server in state.destinations(service).filter(|server| server.forward == method) {
                let keys = service_keys(state, service).into_iter();
                found.extend(keys.map(|key| (key, dest_key(server, &key))));
            }
        }
        found
    };
    let mut switched = Vec::new();
    for (with, without) in [(before, now), (now, before)] {
        let masqueraded = reached_by(with, ForwardMethod::SourceNat);
        if !masqueraded.is_empty() {
            switched.extend(&masqueraded & &reached_by(without, ForwardMethod::Nat));
        }
    }
    switched
}

/// Adds the tables and sysctls. `configured` holds the settings from the cluster file.
pub(super) fn add_settings(
    input: &DesiredInput<'_>,
    configured: &[Setting],
    desired: &mut Desired,
) {
    let is_ours = !operator_tracks(input, configured);
    if is_ours && input.observed.original_settings.contains_key(CONNTRACK) {
        // If the agent itself enabled conntrack, that must not block `conn_reuse_mode`.
        desired
            .settings
            .iter_mut()
            .filter(|setting| setting.unless == Some(CONNTRACK))
            .for_each(|setting| setting.unless = None);
    }
    let mut servers = BTreeSet::new();
    for service in
        services(input).filter(|service| uses_method(input, service, ForwardMethod::SourceNat))
    {
        let keys = service_keys(&input.state, service);
        servers.extend(
            keys.iter().flat_map(|key| dests(&input.state, service, key, ForwardMethod::SourceNat)),
        );
    }
    if servers.is_empty() {
        return;
    }
    let mut entries = exceptions(input, &servers);
    entries.extend(servers.iter().copied().map(SourceNatEntry::Server));
    let needs_sysctl = servers.iter().any(SocketAddr::is_ipv6) && is_ours;
    let (untracked, half_seen) =
        if needs_sysctl { conntrack_exemptions(input, desired) } else { Default::default() };
    entries.extend(untracked.into_iter().map(SourceNatEntry::Untracked));
    if is_ours && input.observed.nftables.firewall == ConntrackUse::Unused {
        for family in
            BTreeSet::from_iter(servers.iter().map(|server| Family::from_address(&server.ip())))
        {
            entries
                .extend(tracked(input, &servers, family).into_iter().map(SourceNatEntry::Tracked));
        }
    }
    desired.add_tables(Family::ALL.map(|family| table(family, &entries)));
    if needs_sysctl {
        // Rescheduling a reused port costs its first SYN wherever a half-seen connection stays
        // tracked.
        if !half_seen.is_empty() {
            desired.settings.retain(|setting| setting.name != RESCHEDULING[1].name);
        }
        desired.settings.push(track_all_services());
    }
}

/// The services and servers that need conntrack, so that all other traffic can bypass it. Empty if
/// they cannot be recognised: a mark is set after conntrack has run, and for any address.
///
/// Checks of a masqueraded server stay tracked, or they could take a client's port.
fn tracked(
    input: &DesiredInput<'_>,
    masqueraded: &BTreeSet<SocketAddr>,
    family: Family,
) -> BTreeSet<ServiceKey> {
    let mut tracked = BTreeSet::new();
    for service in services(input) {
        for key in service_keys(&input.state, service).iter().filter(|key| key.family() == family) {
            let reached_by = |method| dests(&input.state, service, key, method);
            for server in reached_by(ForwardMethod::Nat).chain(reached_by(ForwardMethod::SourceNat))
            {
                let ServiceKey::Address { protocol, .. } = *key else { return BTreeSet::new() };
                let ends = [
                    *key,
                    ServiceKey::Address { protocol, address: server.ip(), port: server.port() },
                ];
                // IPVS translates FTP by conntrack, and its data connections use other ports.
                if key.port() == FTP || is_on_all_ports(key) {
                    tracked.extend(ends.map(on_all_ports));
                } else if masqueraded.contains(&server) {
                    tracked.extend(ends);
                }
            }
        }
    }
    tracked
}

/// The plain NAT services that share a server and port with source NAT.
fn exceptions(input: &DesiredInput<'_>, servers: &BTreeSet<SocketAddr>) -> Vec<SourceNatEntry> {
    let mut entries = Vec::new();
    for service in services(input).filter(|service| uses_method(input, service, ForwardMethod::Nat))
    {
        for key in service_keys(&input.state, service) {
            // Port 0 stands for the port that the client asked for.
            let shared = dests(&input.state, service, &key, ForwardMethod::Nat).flat_map(|dest| {
                servers.range(
                    dest..=SocketAddr::new(
                        dest.ip(),
                        if dest.port() == 0 { u16::MAX } else { dest.port() },
                    ),
                )
            });
            entries.extend(shared.map(|server| SourceNatEntry::Plain(key, *server)));
        }
    }
    if !entries.is_empty() {
        for service in
            services(input).filter(|service| uses_method(input, service, ForwardMethod::SourceNat))
        {
            let keys =
                service_keys(&input.state, service).into_iter().filter(|key| !is_on_all_ports(key));
            let keys = keys.filter(|key| {
                dests(&input.state, service, key, ForwardMethod::SourceNat).next().is_some()
            });
            entries.extend(keys.map(SourceNatEntry::Translated));
        }
    }
    entries
}

/// Splits the services with direct routing or tunnels into those that can bypass conntrack, and the
/// rest.
///
/// Marks are set after conntrack has run, and servers are chosen later still. A service that can
/// only be told from a translated one in these ways stays tracked.
fn conntrack_exemptions(
    input: &DesiredInput<'_>,
    desired: &Desired,
) -> (Vec<ServiceKey>, Vec<ServiceKey>) {
    let translates =
        |service: &Service| input.state.destinations(service).any(|server| server.forward.is_nat());
    let mut translated = BTreeSet::<IpAddr>::new();
    let mut marked = BTreeSet::<IpAddr>::new();
    for service in services(input).filter(|service| translates(service)) {
        let vips = if matches!(service.listener, Listener::Mark(_)) {
            &mut marked
        } else {
            &mut translated
        };
        vips.extend(input.state.rules.addresses_of(service));
    }
    let mut untracked = Vec::new();
    let mut tracked = Vec::new();
    for service in services(input)
        .filter(|service| input.state.destinations(service).any(|server| !server.forward.is_nat()))
    {
        for key in service_keys(&input.state, service)
            .into_iter()
            .filter(|key| desired.services.contains_key(key))
        {
            let overlaps = |vip: IpAddr| {
                marked.contains(&vip) || is_on_all_ports(&key) && translated.contains(&vip)
            };
            let stays_tracked = translates(service) || key.address().is_none_or(overlaps);
            let keys = if stays_tracked { &mut tracked } else { &mut untracked };
            keys.push(key);
        }
    }
    (untracked, tracked)
}

/// Returns true if the sysctl would be on even without source NAT.
fn operator_tracks(input: &DesiredInput<'_>, configured: &[Setting]) -> bool {
    let configured =
        configured.iter().find(|setting| setting.name == CONNTRACK).map(|setting| &*setting.value);
    configured
        .or_else(|| input.observed.original_setting(CONNTRACK))
        .is_some_and(|value| value != "0")
}

fn services<'a>(input: &'a DesiredInput<'_>) -> impl Iterator<Item = &'a Service> {
    input.state.rules.services.values().map(|service| -> &Service { service })
}

fn uses_method(input: &DesiredInput<'_>, service: &Service, method: ForwardMethod) -> bool {
    input.state.destinations(service).any(|server| server.forward == method)
}

fn dests<'a>(
    state: &'a ClusterState,
    service: &'a Service,
    key: &ServiceKey,
    method: ForwardMethod,
) -> impl Iterator<Item = SocketAddr> {
    let servers = state.destinations(service);
    let servers = servers.filter(move |server| {
        server.forward == method && Family::from_address(&server.address) == key.family()
    });
    servers.map(|server| dest_key(server, key)).map(|dest| SocketAddr::new(dest.address, dest.port))
}

fn is_on_all_ports(key: &ServiceKey) -> bool {
    matches!(key, ServiceKey::Address { port: 0, .. })
}
