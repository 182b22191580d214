//! Policy rules and routes for the responses of real servers behind NAT, over rtnetlink.

pub use super::filters::ReplyFilters;

use super::{
    routing_entries::address,
    table::{RouteQuery, gateway, select_rules},
};
use crate::{
    Family, NatEndpoint, ReplyMark, ReplyRoute, Selector,
    addresses::io::address::{AddressError, Addresses, MARK},
};
use lvs_model::{PortRange, Protocol, verdict::stable_hash};
use rtnetlink::{
    packet_core::{NLM_F_ACK, NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE},
    packet_route::{
        AddressFamily, IpProtocol, RouteNetlinkMessage,
        route::{RouteAttribute, RouteMessage, RouteProtocol, RouteScope, RouteType},
        rule::{RuleAction, RuleAttribute, RuleFlags, RuleMessage, RulePortRange},
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::IpAddr,
};

/// After the local table and before the main one. Also identifies these rules in `ip rule`.
const PRIORITY: u32 = 7400;
/// After the main and default tables.
const LAST_RESORT: u32 = 47400;
/// `RTPROT_KERNEL`: the protocol number of the routes, and of all rules but those by source port.
/// systemd-networkd removes entries with any other when it starts, and until they are back, clients
/// get untranslated responses and reset their connections.
const PROTOCOL: u8 = 2;
/// The protocol number of those rules in earlier releases. Their routes have [`MARK`].
const FORMER_PROTOCOL: u8 = MARK + 1;
/// The agent's table IDs have `L` as their top byte and a hash of the gateway below.
const TABLE_BASE: u32 = 0x4c00_0000;
/// `FIB_RULE_FIND_SADDR` (linux/fib_rules.h): a lookup without a source address matches if the
/// kernel would then choose the rule's source.
const FINDS_SOURCE: u32 = 0x1_0000;

/// The agent's reply routes, including those of earlier releases.
pub fn reply_routes() -> Result<BTreeSet<ReplyRoute>, AddressError> {
    let mut routes = BTreeSet::new();
    for family in [Family::V4, Family::V6] {
        let rules = select_rules(family, |rule| read_rule(&rule)).map_err(AddressError::Routes)?;
        let mut gateways = BTreeMap::new();
        for table in rules.iter().map(|(table, _)| *table).collect::<BTreeSet<_>>() {
            gateways.insert(table, gateway_of(family, table).map_err(AddressError::Routes)?);
        }
        for (table, route) in rules {
            routes
                .insert(ReplyRoute { gateway: gateways[&table].unwrap_or(route.gateway), ..route });
        }
    }
    Ok(routes)
}

/// The gateway of one of the agent's tables. The kernel does not walk the other tables.
fn gateway_of(family: Family, table: u32) -> io::Result<Option<IpAddr>> {
    let mut routes = RouteQuery::table(family, table).list()?;
    routes.retain(|route| [PROTOCOL, MARK].contains(&route.header.protocol.into()));
    Ok(routes.iter().find_map(|route| gateway(&route.attributes)))
}

/// Adds the route to the gateway, then the rule that selects it.
pub async fn add_reply_route(netlink: &Addresses, route: &ReplyRoute) -> Result<(), AddressError> {
    let by_gateway = RouteNetlinkMessage::NewRoute(default_route(route.gateway));
    change(netlink, by_gateway, NLM_F_ACK | NLM_F_CREATE | NLM_F_REPLACE, &[]).await?;
    change(
        netlink,
        RouteNetlinkMessage::NewRule(rule(route, PROTOCOL)),
        NLM_F_ACK | NLM_F_CREATE | NLM_F_EXCL,
        &[libc::EEXIST],
    )
    .await
}

/// Removes the rule, and the route unless another rule uses it.
pub async fn remove_reply_route(
    netlink: &Addresses,
    route: &ReplyRoute,
) -> Result<(), AddressError> {
    for protocol in [PROTOCOL, FORMER_PROTOCOL] {
        let request = RouteNetlinkMessage::DelRule(rule(route, protocol));
        change(netlink, request, NLM_F_ACK, &[libc::ENOENT]).await?;
    }
    if reply_routes()?.iter().any(|other| other.gateway == route.gateway)
        || route.gateway.is_unspecified()
    {
        return Ok(());
    }
    let mut any = default_route(route.gateway);
    any.header.protocol = RouteProtocol::Unspec;
    change(netlink, RouteNetlinkMessage::DelRoute(any), NLM_F_ACK, &[libc::ESRCH]).await
}

/// Sends a change. The error numbers in `ignored` mean that it is already in effect.
async fn change(
    netlink: &Addresses,
    message: RouteNetlinkMessage,
    flags: u16,
    ignored: &[i32],
) -> Result<(), AddressError> {
    match netlink.request(message, flags).await {
        Err(error) if !error.raw_os_error().is_some_and(|number| ignored.contains(&number)) => {
            Err(AddressError::ChangeRoute(error))
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

fn table_of(gateway: IpAddr) -> u32 {
    let hash = stable_hash(gateway.to_string().as_bytes());
    TABLE_BASE | u32::try_from(hash & 0xff_ffff).unwrap_or_default()
}

fn family(address: IpAddr) -> (AddressFamily, u8) {
    if address.is_ipv4() { (AddressFamily::Inet, 32) } else { (AddressFamily::Inet6, 128) }
}

fn default_route(gateway: IpAddr) -> RouteMessage {
    let mut message = RouteMessage::default();
    message.header.address_family = family(gateway).0;
    message.header.protocol = RouteProtocol::from(PROTOCOL);
    message.header.scope = RouteScope::Universe;
    message.header.kind = RouteType::Unicast;
    message.attributes =
        vec![RouteAttribute::Table(table_of(gateway)), RouteAttribute::Gateway(address(gateway))];
    message
}

/// Rules by source port ignore `owner`, so that releases which have no others recognise them.
fn rule(route: &ReplyRoute, owner: u8) -> RuleMessage {
    let mut message = RuleMessage::default();
    let (family, host_bits) = family(route.gateway);
    message.header.family = family;
    message.header.action = RuleAction::ToTable;
    let (priority, protocol, selection) = match route.selector {
        Selector::Mark(mark) => (
            PRIORITY,
            owner,
            vec![RuleAttribute::FwMark(mark.0), RuleAttribute::FwMask(mark.mask())],
        ),
        Selector::UnroutedFrom(address) => {
            (LAST_RESORT, owner, vec![RuleAttribute::Source(address)])
        }
        Selector::UnroutedPorts(protocol, ports) => {
            (LAST_RESORT, owner, by_port(protocol, ports).collect())
        }
        Selector::SourcePort(NatEndpoint { address, protocol, ports }) => {
            // SCTP looks for a route before it has a source address. IPv4 has no such flag, and
            // needs a second rule from 0.0.0.0.
            if protocol == Protocol::Sctp && address.is_ipv6() {
                message.header.flags = RuleFlags::from_bits_retain(FINDS_SOURCE);
            }
            (
                PRIORITY,
                MARK,
                by_port(protocol, ports).chain([RuleAttribute::Source(address)]).collect(),
            )
        }
    };
    if selection.iter().any(|attribute| matches!(attribute, RuleAttribute::Source(_))) {
        message.header.src_len = host_bits;
    }
    message.attributes = selection;
    message.attributes.extend([
        RuleAttribute::Priority(priority),
        RuleAttribute::Protocol(RouteProtocol::from(protocol)),
    ]);
    if !route.gateway.is_unspecified() {
        message.attributes.push(RuleAttribute::Table(table_of(route.gateway)));
    }
    message
}

fn by_port(protocol: Protocol, ports: PortRange) -> impl Iterator<Item = RuleAttribute> {
    let protocol = match protocol {
        Protocol::Tcp => IpProtocol::Tcp,
        Protocol::Udp => IpProtocol::Udp,
        Protocol::Sctp => IpProtocol::Sctp,
    };
    let ports = RulePortRange::new(ports.first, ports.last);
    [RuleAttribute::IpProtocol(protocol), RuleAttribute::SourcePortRange(ports)].into_iter()
}

/// Parses one of the agent's rules into its table and a route without a gateway. `None` for other
/// programs' rules.
fn read_rule(message: &RuleMessage) -> Option<(u32, ReplyRoute)> {
    let mut from = None;
    let mut protocol = None;
    let mut ports = None;
    let mut mark = None;
    let mut table = None;
    let mut owner = None;
    for attribute in &message.attributes {
        match attribute {
            RuleAttribute::Source(address) => from = Some(*address),
            RuleAttribute::IpProtocol(IpProtocol::Tcp) => protocol = Some(Protocol::Tcp),
            RuleAttribute::IpProtocol(IpProtocol::Udp) => protocol = Some(Protocol::Udp),
            RuleAttribute::IpProtocol(IpProtocol::Sctp) => protocol = Some(Protocol::Sctp),
            RuleAttribute::SourcePortRange(range) => {
                ports = Some(PortRange { first: range.start, last: range.end })
            }
            RuleAttribute::FwMark(value) => mark = Some(ReplyMark(*value)),
            RuleAttribute::Table(number) => table = Some(*number),
            RuleAttribute::Protocol(by) => owner = Some(u8::from(*by)),
            _ => {}
        }
    }
    let selector = match (owner?, mark, from, protocol.zip(ports)) {
        (PROTOCOL | FORMER_PROTOCOL, Some(mark), None, None) => Selector::Mark(mark),
        (PROTOCOL | FORMER_PROTOCOL, None, Some(address), None) => Selector::UnroutedFrom(address),
        (PROTOCOL | FORMER_PROTOCOL, None, None, Some((protocol, ports))) => {
            Selector::UnroutedPorts(protocol, ports)
        }
        (MARK, None, Some(address), Some((protocol, ports))) => {
            Selector::SourcePort(NatEndpoint { address, protocol, ports })
        }
        _ => return None,
    };
    let family = if message.header.family == AddressFamily::Inet { Family::V4 } else { Family::V6 };
    let table = table.filter(|table| table & 0xff00_0000 == TABLE_BASE)?;
    Some((table, ReplyRoute { selector, gateway: family.unspecified() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_rules_round_trip_and_foreign_ones_are_ignored() {
        let address = IpAddr::from([10, 0, 0, 21]);
        let ports = PortRange { first: 80, last: 90 };
        for selector in [
            Selector::Mark(ReplyMark(0x1001)),
            Selector::UnroutedFrom(address),
            Selector::UnroutedPorts(Protocol::Udp, ports),
            Selector::SourcePort(NatEndpoint { address, protocol: Protocol::Tcp, ports }),
        ] {
            let route = ReplyRoute { selector, gateway: [10, 0, 0, 100].into() };
            let written = rule(&route, PROTOCOL);
            let unrouted = ReplyRoute { gateway: [0; 4].into(), ..route };
            assert_eq!(read_rule(&written), Some((table_of(route.gateway), unrouted)));
            assert_eq!(read_rule(&rule(&route, FORMER_PROTOCOL)), read_rule(&written));
            let mut foreign = written;
            foreign.attributes.retain(|attribute| !matches!(attribute, RuleAttribute::Protocol(_)));
            assert_eq!(read_rule(&foreign), None);
        }
    }
}
