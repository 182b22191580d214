//! Cross-validation of a cluster file: unique names, valid references and non-conflicting
//! addresses.

use super::{
    Draft, MAX_CHECKED, MAX_DESTINATIONS, MAX_IPVS_SERVICES, limits::ItemCounter,
    server::DraftServer, service::DraftService, vip::DraftVip,
};
use crate::{
    document::{Located, closest},
    problem::ProblemCollector,
    value::{MAX_ADDRESSES, MAX_VRRP_ADDRESSES},
};
use lvs_model::{
    GroupMode, Listener, Protocol, VipName, VipRoute, address_set,
    address_set::MAX_ADDRESS_SET_BYTES, is_link_scoped,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    net::IpAddr,
};

mod bgp;
mod return_path;
mod service;
mod vrrp;

/// The addresses of each VIP group that services can use.
type UsableAddresses<'d> = BTreeMap<&'d VipName, BTreeSet<IpAddr>>;

pub(super) fn check(draft: &Draft, problems: &mut ProblemCollector<'_>) {
    // Beyond these limits the other checks could take very long.
    if !check_totals(draft, problems) {
        return;
    }
    group_sizes(draft, problems);
    names(draft, problems);
    vip_addresses(draft, problems);
    vip_references(draft, problems);
    addressless_groups(draft, problems);
    shared_routes(draft, problems);
    let mut groups = UsableAddresses::new();
    for vip in &draft.vips {
        let Some(name) = &vip.name else { continue };
        groups.entry(&name.value).or_default().extend(
            vip.addresses.iter().map(|address| address.value).filter(|ip| !is_link_scoped(ip)),
        );
    }
    // Such a group is reported already. The checks below multiply its addresses by the servers.
    let is_oversized = groups.values().any(|addresses| addresses.len() > MAX_VRRP_ADDRESSES);
    if is_oversized || !listeners(draft, &groups, problems) {
        return;
    }
    // An external address stays where it is, so servers may listen on it too.
    let managed = draft.vips.iter().filter(|vip| vip.mode != GroupMode::External);
    let vips: BTreeSet<IpAddr> =
        managed.flat_map(|vip| &vip.addresses).map(|vip| vip.value).collect();
    for service in &draft.services {
        if problems.has_stopped() {
            return;
        }
        problems.set_service(service.name.as_ref().map(|name| &name.value));
        chosen_addresses(service, &groups, problems);
        server_addresses(service, &vips, problems);
        service::check(service, &addresses_of(service, &groups), problems);
        service::inhibited(service, &draft.ipvs, problems);
        if draft.ipvs.sync.is_some() {
            service::synchronised(service, &addresses_of(service, &groups), problems);
        }
    }
    problems.set_service(None);
    service::gre_checksums(&draft.services, problems);
    return_path::check(draft, &groups, problems);
    bgp::check(draft, problems);
    vrrp::check(&draft.vips, problems);
}

/// Repeats the outline's counts, which miss inline tables because they have no header.
fn check_totals(draft: &Draft, problems: &mut ProblemCollector<'_>) -> bool {
    let [mut vips, mut services, mut servers] = ItemCounter::all(problems);
    let mut checked = ItemCounter::new("servers with a check", MAX_CHECKED);
    draft.vips.iter().for_each(|vip| vips.count(vip.at));
    for service in &draft.services {
        services.count(service.at);
        for server in &service.servers {
            servers.count(server.at);
            if !service::checks_of(service, server).is_empty() {
                checked.count(server.at);
            }
        }
    }
    ItemCounter::check(&[vips, services, servers, checked], problems)
}

fn group_sizes(draft: &Draft, problems: &mut ProblemCollector<'_>) {
    for vip in &draft.vips {
        let limit = if vip.vrrp.is_some() { MAX_VRRP_ADDRESSES } else { MAX_ADDRESSES };
        let mut addresses = ItemCounter::new("addresses in this VIP group", limit);
        vip.addresses.iter().for_each(|address| addresses.count(address.at));
        ItemCounter::check(&[addresses], problems);
    }
    for vip in
        draft.vips.iter().filter(|vip| vip.vrrp.is_none() && vip.addresses.len() <= MAX_ADDRESSES)
    {
        let addresses = vip.addresses.iter().map(|address| address.value).collect();
        if address_set::to_bytes(&addresses).len() > MAX_ADDRESS_SET_BYTES {
            problems.add(
                vip.at,
                "this VIP group's addresses span too many networks for one lease message: split \
                 it into two groups",
            );
        }
    }
}

fn names(draft: &Draft, problems: &mut ProblemCollector<'_>) {
    unique("VIP group", draft.vips.iter().filter_map(|vip| vip.name.as_ref()), problems);
    unique("service", draft.services.iter().filter_map(|service| service.name.as_ref()), problems);
    for service in &draft.services {
        unique(
            "server of this service",
            service.servers.iter().filter_map(|server| server.name.as_ref()),
            problems,
        );
    }
}

/// Commands match names case-insensitively, so names must differ in more than case.
fn unique<'d, T: Display + 'd>(
    what: &str,
    names: impl Iterator<Item = &'d Located<T>>,
    problems: &mut ProblemCollector<'_>,
) {
    let mut seen = BTreeMap::new();
    for name in names {
        if let Some(first) =
            first_use(&mut seen, name.value.to_string().to_ascii_lowercase(), name.at)
        {
            let place = problems.place_of(first);
            problems.add(
                name.at,
                format!("another {what} is already named `{}` ({place})", name.value),
            );
        }
    }
}

/// Records `key` and returns the position of its earlier use, if any.
fn first_use<K: Ord>(seen: &mut BTreeMap<K, usize>, key: K, at: usize) -> Option<usize> {
    let first = *seen.entry(key).or_insert(at);
    (first != at).then_some(first)
}

fn vip_addresses(draft: &Draft, problems: &mut ProblemCollector<'_>) {
    let mut seen = BTreeMap::new();
    for address in draft.vips.iter().flat_map(|vip| &vip.addresses) {
        if let Some(first) = first_use(&mut seen, address.value, address.at) {
            let place = problems.place_of(first);
            problems.add(address.at, format!("{} is already a VIP ({place})", address.value));
        }
    }
}

fn vip_references(draft: &Draft, problems: &mut ProblemCollector<'_>) {
    // A dangling reference may mean the group whose name is invalid.
    if draft.vips.iter().any(|vip| vip.name.is_none()) {
        return;
    }
    let known: BTreeSet<&VipName> =
        draft.vips.iter().filter_map(|vip| vip.name.as_ref()).map(|name| &name.value).collect();
    for vip in draft.services.iter().filter_map(|service| service.vip.as_ref()) {
        if known.contains(&vip.value) || problems.has_stopped() {
            continue;
        }
        let owner = vip.value.as_str().parse::<IpAddr>().ok().and_then(|address| {
            let mut groups = draft.vips.iter();
            groups
                .find(|group| group.addresses.iter().any(|own| own.value == address))?
                .name
                .as_ref()
        });
        if let Some(owner) = owner.map(|name| &name.value) {
            let message =
                format!("{} belongs to VIP group {owner}: write vip = \"{owner}\"", vip.value);
            problems.add(vip.at, message);
            continue;
        }
        let hint = match closest(vip.value.as_str(), known.iter().map(|name| name.as_str())) {
            Some(near) => format!("did you mean `{near}`?"),
            None => format!("add a [[vip]] with name = \"{}\"", vip.value),
        };
        problems.add(vip.at, format!("no VIP group is named `{}`: {hint}", vip.value));
    }
}

/// A service needs a group that has addresses, unless it matches a mark on external ones.
fn addressless_groups(draft: &Draft, problems: &mut ProblemCollector<'_>) {
    let is_link_local = |vip: &DraftVip| {
        !vip.addresses.is_empty() && vip.addresses.iter().all(|ip| is_link_scoped(&ip.value))
    };
    let without = draft.vips.iter().filter(|vip| vip.has_no_address() || is_link_local(vip));
    let without: BTreeMap<&VipName, &DraftVip> =
        without.filter_map(|vip| Some((&vip.name.as_ref()?.value, vip))).collect();
    for service in &draft.services {
        let Some(vip) = &service.vip else { continue };
        let has_ports = service
            .listener
            .as_ref()
            .is_some_and(|listener| matches!(listener.value, Listener::Ports(..)));
        let Some(group) = without.get(&vip.value) else { continue };
        let consequence = match group.mode {
            GroupMode::External if !has_ports => continue,
            GroupMode::External => "its services need `mark` instead of `port`",
            _ => "it cannot have services",
        };
        let address = if group.has_no_address() { "address" } else { "routable address" };
        problems
            .add(vip.at, format!("VIP group `{}` has no {address}, so {consequence}", vip.value));
    }
}

/// The kernel treats IPv6 routes that differ only in their source as one, so releasing either group
/// would delete both.
fn shared_routes(draft: &Draft, problems: &mut ProblemCollector<'_>) {
    let mut seen = BTreeMap::new();
    for vip in &draft.vips {
        for Located { value: route, at } in
            vip.routing.routes.iter().filter(|route| route.value.to.address.is_ipv6())
        {
            let interface = route.interface.as_ref().or(vip.interface.as_ref());
            let key = (
                route.to,
                route.via,
                interface,
                route.metric.unwrap_or(VipRoute::DEFAULT_IPV6_METRIC),
            );
            if let Some(first) = first_use(&mut seen, key, *at) {
                let place = problems.place_of(first);
                let to = route.to;
                problems.add(
                    *at,
                    format!(
                        "an identical route to {to} already exists ({place}): give this one a \
                     different `metric`"
                    ),
                );
            }
        }
    }
}

fn chosen_addresses(
    service: &DraftService,
    groups: &UsableAddresses<'_>,
    problems: &mut ProblemCollector<'_>,
) {
    let Some(group_addresses) = service.vip.as_ref().and_then(|vip| groups.get(&vip.value)) else {
        return;
    };
    for chosen in service.addresses.iter().filter(|chosen| !group_addresses.contains(&chosen.value))
    {
        problems.add(
            chosen.at,
            format!("{} is not an address of the service's VIP group", chosen.value),
        );
    }
}

/// The service's addresses; empty if its group is unknown.
fn addresses_of(service: &DraftService, groups: &UsableAddresses<'_>) -> BTreeSet<IpAddr> {
    let group_addresses = service.vip.as_ref().and_then(|vip| groups.get(&vip.value));
    let own: BTreeSet<IpAddr> = service.addresses.iter().map(|own| own.value).collect();
    let chosen = |address: &&IpAddr| own.is_empty() || own.contains(*address);
    group_addresses.into_iter().flatten().filter(chosen).copied().collect()
}

/// Returns false if there are too many IPVS services or destinations.
fn listeners(
    draft: &Draft,
    groups: &UsableAddresses<'_>,
    problems: &mut ProblemCollector<'_>,
) -> bool {
    let mut ports: BTreeMap<(IpAddr, Protocol, u16), usize> = BTreeMap::new();
    let mut marks: BTreeMap<(u32, bool), usize> = BTreeMap::new();
    let mut count = 0;
    let mut destination_count = 0;
    for service in &draft.services {
        let Some(listener) = &service.listener else { continue };
        let mut addresses = addresses_of(service, groups);
        if addresses.is_empty() && matches!(listener.value, Listener::Mark(_)) {
            // Without a VIP, there is one IPVS service for each family of servers.
            let servers = service.servers.iter().filter_map(|server| server.address.as_ref());
            let by_family: BTreeMap<bool, IpAddr> =
                servers.map(|address| (address.value.is_ipv4(), address.value)).collect();
            addresses.extend(by_family.into_values());
        }
        if count <= MAX_IPVS_SERVICES
            && count + listener.value.count() * addresses.len() > MAX_IPVS_SERVICES
        {
            let all = format!(
                "this service brings the total above {MAX_IPVS_SERVICES} IPVS services (one per \
                 port and address)"
            );
            problems.add(listener.at, all);
        }
        destinations(
            service,
            listener.value.count() * addresses.len(),
            &mut destination_count,
            problems,
        );
        count += listener.value.count() * addresses.len();
        if count > MAX_IPVS_SERVICES {
            return false;
        }
        // A port from `[defaults]` has the same position in every service.
        let at = if service.inherits_listener { service.at } else { listener.at };
        let taken = match &listener.value {
            Listener::Ports(protocol, all) => {
                let mut each = addresses
                    .iter()
                    .flat_map(|address| all.iter().map(move |port| (*address, *protocol, port)));
                each.find_map(|key| {
                    Some((
                        first_use(&mut ports, key, at)?,
                        format!("{} port {} of {}", key.1, key.2, key.0),
                    ))
                })
            }
            Listener::Mark(mark) => addresses.iter().find_map(|address| {
                Some((
                    first_use(&mut marks, (*mark, address.is_ipv4()), at)?,
                    format!("mark {mark}"),
                ))
            }),
        };
        if let Some((first, what)) = taken {
            problems
                .add(at, format!("{what} already has a service ({})", problems.place_of(first)));
        }
    }
    destination_count <= problems.limit(MAX_DESTINATIONS)
}

/// Adds a service's destinations to `sum`, and reports the first service that exceeds the limit.
fn destinations(
    service: &DraftService,
    ports: usize,
    sum: &mut usize,
    problems: &mut ProblemCollector<'_>,
) {
    let before = std::mem::replace(sum, *sum + ports * (service.servers.len() + service.selected));
    let limit = problems.limit(MAX_DESTINATIONS);
    if before <= limit && *sum > limit {
        let all = format!(
            "this service brings the total to {sum} IPVS destinations (one per server, port and \
             address); the limit is {limit}"
        );
        problems.add_excess(service.at, all);
    }
}

fn server_addresses(
    service: &DraftService,
    vips: &BTreeSet<IpAddr>,
    problems: &mut ProblemCollector<'_>,
) {
    let own_port = service.listener.as_ref().and_then(|listener| listener.value.first_port());
    let mut seen = BTreeMap::new();
    for server in &service.servers {
        let Some(address) = &server.address else { continue };
        if vips.contains(&address.value) {
            problems.add(
                address.at,
                format!("{} is a VIP: a server needs its own address", address.value),
            );
        }
        let port = server.port.as_ref().map(|port| port.value).or(own_port);
        if let Some(first) = first_use(&mut seen, (address.value, port), address.at) {
            let place = problems.place_of(first);
            problems.add(
                address.at,
                format!("{} is already a server of this service ({place})", address.value),
            );
        }
    }
}
