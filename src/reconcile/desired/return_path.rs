//! Plans the filters, routes and settings that send a NAT server's responses back through the
//! right director. Pure.

use super::{Desired, DesiredInput};
use crate::DirectorLink;
use lvs_kernel::{
    Family, FilterLimit, FilteredDirector, FilteredService, KernelState, NatEndpoint, OtherSenders,
    ReplyFilter, ReplyMark, ReplyRoute, Selector,
    sysctls::settings::{AlsoAccepts, Setting},
};
use lvs_model::{IpPrefix, NodeName, PortRange, Protocol, VipName};
use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

/// Each own address and network costs a few rules per request, so their number is limited.
const MAX_OWN: usize = 16;
/// IPVS's default timeouts for established TCP connections and for UDP.
const TCP_TIMEOUT_S: u32 = 900;
const UDP_TIMEOUT_S: u32 = 300;
/// A policy rule cannot name port 65535 (`fib_rule_port_range_valid`, include/net/fib_rules.h).
const LAST_RULE_PORT: u16 = 65534;
/// Lets a marked Packet Too Big update the path MTU of the marked route.
static REFLECT_MARKS: Setting = Setting {
    name: Cow::Borrowed("net/ipv6/fwmark_reflect"),
    value: Cow::Borrowed("1"),
    also: AlsoAccepts::Nothing,
    unless: None,
    required: true,
};

/// A requirement that an endpoint's responses return through the holder of a VIP group.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ReturnRule {
    /// The source of the responses.
    pub endpoint: NatEndpoint,
    /// The group's address on this server's network.
    pub gateway: IpAddr,
    pub group: VipName,
}

impl ReturnRule {
    /// Returns true if the kernel routes these responses, by mark or by source port.
    pub fn is_installed(&self, kernel: &KernelState) -> bool {
        let filter = kernel.return_path.filters.get(&Family::from_address(&self.gateway));
        let service = filter.and_then(|filter| service_of(filter, &self.endpoint));
        let is_routed = |mark| {
            marked_routes(kernel, Family::from_address(&self.gateway))
                .any(|(_, routed)| routed == mark)
        };
        service.is_some_and(|service| service.default.is_none_or(is_routed))
            || by_source_port(self).any(|route| kernel.reply_routes.contains(&route))
    }
}

/// Adds the filters, routes and settings for `returns`.
pub(super) fn add(input: &DesiredInput<'_>, returns: &BTreeSet<ReturnRule>, desired: &mut Desired) {
    if let Some(FilterLimit::NoNftables(_)) = input.observed.return_path.limit {
        desired.reply_routes.extend(returns.iter().flat_map(by_source_port));
        return;
    }
    for family in [Family::V4, Family::V6] {
        let returns: Vec<&ReturnRule> =
            returns.iter().filter(|one| Family::from_address(&one.gateway) == family).collect();
        if returns.is_empty() {
            continue;
        }
        let found = &input.observed.return_path;
        let installed =
            found.recorded.get(&family).or(found.filters.get(&family)).map(|filter| &**filter);
        let marks = Marks::new(input.observed, family, &desired.claims.marks);
        let mut planner = Planner { input, family, returns: &returns, installed, marks };
        let vips = input.state.rules.vips.values().flat_map(|group| &group.addresses);
        let filter = planner.filter(&vips.copied().collect());
        desired.reply_routes.extend(planner.marks.routes().chain(last_resorts(&returns)));
        if family == Family::V6 && returns.iter().any(|one| one.endpoint.protocol == Protocol::Udp)
        {
            desired.settings.push(REFLECT_MARKS.clone());
        }
        desired.reply_filters.insert(family, Arc::new(filter));
    }
}

/// Plans one address family.
struct Planner<'a> {
    input: &'a DesiredInput<'a>,
    family: Family,
    /// Sorted and not empty.
    returns: &'a [&'a ReturnRule],
    installed: Option<&'a ReplyFilter>,
    marks: Marks,
}

impl Planner<'_> {
    fn filter(&mut self, vips: &BTreeSet<IpAddr>) -> ReplyFilter {
        let state = &self.input.state;
        let observed = self.input.observed;
        let family = self.family;
        let me = state.node_at(self.input.address).map(|node| &node.name);
        let directors: Vec<&NodeName> =
            state.directors().map(|node| &node.name).filter(|name| Some(*name) != me).collect();
        let services = self.services(directors.len());
        let tracks = services.iter().any(|service| service.is_tracked);
        let known: BTreeMap<NodeName, FilteredDirector> = directors
            .iter()
            .filter_map(|name| Some(((*name).clone(), self.director(name, tracks)?)))
            .collect();
        let networks = self.networks();
        // The VRRP master may be a keepalived, which is not a member.
        let has_vrrp = self
            .returns
            .iter()
            .any(|one| state.rules.vips.get(&one.group).is_some_and(|group| group.vrrp.is_some()));
        let other_senders = if directors.iter().all(|name| self.is_identified(name)) && !has_vrrp {
            OtherSenders::Direct
        } else {
            let is_remote = |address: &IpAddr| {
                Family::from_address(address) == family
                    && !networks.iter().any(|own| own.contains(*address))
            };
            OtherSenders::DirectFrom(
                state.nodes.values().map(|node| node.addr.ip()).filter(is_remote).collect(),
            )
        };
        let addresses = observed
            .return_path
            .addresses
            .iter()
            .copied()
            .filter(|address| Family::from_address(address) == family);
        let serving: BTreeSet<IpAddr> =
            self.returns.iter().map(|one| one.endpoint.address).collect();
        let others = addresses
            .clone()
            .filter(|address| !vips.contains(address) && !serving.contains(address));
        // Conntrack rules would turn tracking on, with its table that can overflow. DNAT needs it
        // anyway, so they are added only where it already runs.
        let has_conntrack = observed.return_path.tracks_connections
            || self.installed.is_some_and(|filter| filter.follows_dnat);
        ReplyFilter {
            services,
            directors: known,
            other_senders,
            networks,
            own_addresses: serving.iter().copied().chain(others).take(MAX_OWN).collect(),
            corrects_sources: addresses.count() > 1,
            follows_dnat: has_conntrack && observed.return_path.limit.is_none(),
            stream_timeout_s: self.timeout_s("tcp_timeout", TCP_TIMEOUT_S),
            datagram_timeout_s: self.timeout_s("udp_timeout", UDP_TIMEOUT_S),
            sole_gateway: self.marks.sole_gateway(),
        }
    }

    /// One entry per endpoint. Leaves `reserved` marks free for directors.
    fn services(&mut self, reserved: usize) -> Vec<FilteredService> {
        let shared = shared_endpoints(self.returns);
        let mut services = Vec::new();
        for same in self.returns.chunk_by(|one, next| one.endpoint == next.endpoint) {
            let endpoint = same[0].endpoint;
            // Flows that began before a second group was added are not tracked, so keep the default
            // gateway.
            let previous = self
                .installed
                .and_then(|filter| service_of(filter, &endpoint)?.default)
                .map(ReplyMark::upgraded);
            let is_previous = |one: &&&ReturnRule| {
                previous.is_some() && self.marks.installed.get(&one.gateway) == previous.as_ref()
            };
            let gateway = same.iter().find(is_previous).unwrap_or(&same[0]).gateway;
            let default = self.marks.take(gateway, reserved);
            services.push(FilteredService {
                endpoint,
                default,
                is_tracked: default.is_none() || shared.contains(&endpoint),
            });
        }
        services
    }

    /// Returns true if all of a director's frames come from one of its known MAC addresses.
    fn is_identified(&self, name: &NodeName) -> bool {
        let was_identified = |filter: &ReplyFilter| {
            filter.other_senders == OtherSenders::Direct && filter.directors.contains_key(name)
        };
        match self.input.directors.get(name) {
            Some(link) => self.returns.iter().all(|one| link.reaches(one.endpoint.address)),
            None => self.installed.is_some_and(was_identified),
        }
    }

    /// A director that gossip does not know yet, as after a restart of this agent, keeps its
    /// installed entry.
    fn director(&mut self, name: &NodeName, tracks: bool) -> Option<FilteredDirector> {
        let (macs, next_hop) = match self.input.directors.get(name) {
            Some(link) => (link.macs(), self.next_hop(name, link)),
            None => {
                let installed = self.installed?.directors.get(name)?;
                let previous = self
                    .marks
                    .installed
                    .iter()
                    .find(|(_, mark)| Some(**mark) == installed.mark.map(ReplyMark::upgraded));
                let is_replaced =
                    self.returns.iter().all(|one| self.is_held_by_other(name, &one.group));
                (
                    installed.macs.clone(),
                    previous
                        .filter(|_| !is_replaced)
                        .map_or(self.returns[0].gateway, |(gateway, _)| *gateway),
                )
            }
        };
        Some(FilteredDirector {
            macs,
            mark: if tracks { self.marks.take(next_hop, 0) } else { None },
        })
    }

    /// The gateway for flows that came through a director.
    ///
    /// This is the director itself rather than a VIP, because gossip about holders lags behind a
    /// switchover. Once it is gone, or another director has taken one of its groups, it is a VIP:
    /// the new holder knows the flows through connection sync.
    fn next_hop(&self, name: &NodeName, link: &DirectorLink) -> IpAddr {
        let held = self.returns.iter().filter(|one| link.holds.contains(&one.group));
        let (lost, kept): (Vec<&&ReturnRule>, Vec<&&ReturnRule>) =
            held.partition(|one| self.is_held_by_other(name, &one.group));
        let vip = kept.first().or(lost.first()).map_or(self.returns[0].gateway, |one| one.gateway);
        let observed = self.input.observed;
        let shares_vip_network = |address: &&IpAddr| {
            Family::from_address(address) == self.family
                && observed.interface_to(**address) == observed.interface_to(vip)
        };
        let own = link
            .addresses
            .iter()
            .find(shares_vip_network)
            .filter(|_| link.is_in_service && lost.is_empty());
        own.copied().unwrap_or(vip)
    }

    fn is_held_by_other(&self, name: &NodeName, group: &VipName) -> bool {
        self.input
            .directors
            .iter()
            .any(|(other, link)| other != name && link.is_in_service && link.holds.contains(group))
    }

    /// This machine's networks, those of the gateways first.
    fn networks(&self) -> BTreeSet<IpPrefix> {
        let own = self
            .input
            .observed
            .networks
            .keys()
            .filter(|(address, _)| Family::from_address(address) == self.family);
        let own: BTreeSet<IpPrefix> =
            own.filter_map(|(address, length)| IpPrefix::new(*address, *length)).collect();
        let mut own: Vec<IpPrefix> = own.into_iter().collect();
        own.sort_by_key(|network| !self.returns.iter().any(|one| network.contains(one.gateway)));
        own.into_iter().take(MAX_OWN).collect()
    }

    /// Flows are remembered at least as long as any director remembers them.
    fn timeout_s(&self, name: &str, default: u32) -> u32 {
        default.max(self.input.state.rules.ipvs.longest_timeout_s(name).unwrap_or(0))
    }
}

/// Assigns marks to gateways. A gateway keeps the mark that the kernel has for it.
struct Marks {
    installed: BTreeMap<IpAddr, ReplyMark>,
    /// In descending order.
    free: Vec<ReplyMark>,
    taken: BTreeMap<IpAddr, ReplyMark>,
}

impl Marks {
    /// Avoids `service_marks`, because on a director IPVS would capture responses with those marks.
    fn new(observed: &KernelState, family: Family, service_marks: &BTreeSet<u32>) -> Self {
        let is_usable = |mark: &ReplyMark| !service_marks.contains(&mark.0);
        let routed: Vec<(IpAddr, ReplyMark)> = marked_routes(observed, family)
            .map(|(gateway, mark)| (gateway, mark.upgraded()))
            .collect();
        let mut free: Vec<ReplyMark> =
            ReplyMark::all().filter(|mark| routed.iter().all(|(_, used)| used != mark)).collect();
        free.retain(is_usable);
        free.reverse();
        Self {
            installed: routed.into_iter().filter(|(_, mark)| is_usable(mark)).collect(),
            free,
            taken: BTreeMap::new(),
        }
    }

    /// Returns the gateway's mark, or `None` if it needs a new one and only `reserved` marks are
    /// free.
    fn take(&mut self, gateway: IpAddr, reserved: usize) -> Option<ReplyMark> {
        let mark = match self.taken.get(&gateway).or_else(|| self.installed.get(&gateway)) {
            Some(mark) => *mark,
            None if self.free.len() > reserved => self.free.pop()?,
            None => return None,
        };
        self.taken.insert(gateway, mark);
        Some(mark)
    }

    fn sole_gateway(&self) -> Option<Ipv4Addr> {
        match self.taken.keys().next() {
            Some(IpAddr::V4(gateway)) if self.taken.len() == 1 => Some(*gateway),
            _ => None,
        }
    }

    fn routes(&self) -> impl Iterator<Item = ReplyRoute> {
        self.taken.iter().map(|(gateway, mark)| ReplyRoute {
            selector: Selector::Mark(*mark),
            gateway: *gateway,
        })
    }
}

/// The marks that lead to a gateway in this kernel.
fn marked_routes(
    kernel: &KernelState,
    family: Family,
) -> impl Iterator<Item = (IpAddr, ReplyMark)> {
    let routes =
        kernel.reply_routes.iter().take_while(|route| matches!(route.selector, Selector::Mark(_)));
    routes.filter_map(move |route| match route.selector {
        Selector::Mark(mark)
            if Family::from_address(&route.gateway) == family
                && !route.gateway.is_unspecified() =>
        {
            Some((route.gateway, mark))
        }
        _ => None,
    })
}

fn service_of<'a>(filter: &'a ReplyFilter, endpoint: &NatEndpoint) -> Option<&'a FilteredService> {
    filter
        .services
        .binary_search_by_key(endpoint, |service| service.endpoint)
        .ok()
        .map(|index| &filter.services[index])
}

/// The endpoints whose ports overlap with an endpoint of another gateway. `returns` must be sorted.
fn shared_endpoints(returns: &[&ReturnRule]) -> BTreeSet<NatEndpoint> {
    let mut shared = BTreeSet::new();
    for (index, one) in returns.iter().enumerate() {
        let NatEndpoint { address, protocol, ports } = one.endpoint;
        let overlaps = |other: &&&ReturnRule| {
            (other.endpoint.address, other.endpoint.protocol) == (address, protocol)
                && other.endpoint.ports.overlaps(ports)
        };
        for other in returns[index + 1..]
            .iter()
            .take_while(overlaps)
            .filter(|other| other.gateway != one.gateway)
        {
            shared.extend([one.endpoint, other.endpoint]);
        }
    }
    shared
}

/// Routes for a server that has none to its clients. The mark corrects their gateway afterwards.
fn last_resorts(returns: &[&ReturnRule]) -> impl Iterator<Item = ReplyRoute> {
    let mut gateways = BTreeMap::new();
    for ReturnRule { endpoint, gateway, .. } in returns {
        let unbound = for_rule(endpoint.ports).filter(|_| endpoint.protocol != Protocol::Tcp);
        let by_port = unbound.map(|ports| Selector::UnroutedPorts(endpoint.protocol, ports));
        for selector in by_port.into_iter().chain([Selector::UnroutedFrom(endpoint.address)]) {
            gateways.entry(selector).or_insert(*gateway);
        }
    }
    gateways.into_iter().map(|(selector, gateway)| ReplyRoute { selector, gateway })
}

/// The fallback without nftables.
fn by_source_port(
    ReturnRule { endpoint, gateway, .. }: &ReturnRule,
) -> impl Iterator<Item = ReplyRoute> {
    // SCTP over IPv4 looks for a route before it has a source (`sctp_v4_get_dst`).
    let from_any = (endpoint.protocol == Protocol::Sctp && gateway.is_ipv4())
        .then_some(Family::V4.unspecified());
    [endpoint.address].into_iter().chain(from_any).filter_map(|address| {
        let endpoint = NatEndpoint { address, ports: for_rule(endpoint.ports)?, ..*endpoint };
        Some(ReplyRoute { selector: Selector::SourcePort(endpoint), gateway: *gateway })
    })
}

fn for_rule(ports: PortRange) -> Option<PortRange> {
    (ports.first <= LAST_RULE_PORT)
        .then_some(PortRange { last: ports.last.min(LAST_RULE_PORT), ..ports })
}

#[cfg(test)]
mod tests;
