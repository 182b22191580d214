//! Adds and removes the routes and policy rules that follow VIPs, over rtnetlink.
//!
//! The kernel removes a main-table route together with its IPv4 source address
//! (`fib_sync_down_addr` in net/ipv4/fib_semantics.c), unless that address is also on another
//! interface. One without a source stays until a guard removes it. IPv6 routes have a lifetime,
//! like addresses. Rules have none, but match only packets from the VIP.

use super::table::{RouteQuery, select_rules};
use crate::{
    Family, RoutingEntry,
    addresses::io::address::{AddressError, Addresses, MARK, interface_index, lifetime},
};
use lvs_model::{VipRoute, VipRule, host_prefix};
use rtnetlink::{
    packet_core::{NLM_F_CREATE, NLM_F_EXCL},
    packet_route::{
        AddressFamily, RouteNetlinkMessage,
        route::{
            RouteAddress, RouteAttribute, RouteFlags, RouteHeader, RouteMessage, RouteProtocol,
            RouteScope, RouteType,
        },
        rule::{RuleAction, RuleAttribute, RuleMessage},
    },
};
use std::{net::IpAddr, time::Duration};

/// Adds a route or rule, or renews its lifetime. Its source address must be configured.
pub async fn add_routing_entry(
    netlink: &Addresses,
    entry: &RoutingEntry,
    valid_lft: Duration,
) -> Result<(), AddressError> {
    let request = match entry {
        RoutingEntry::Route { interface, route: spec } => RouteNetlinkMessage::NewRoute(route(
            Some(interface_index(interface)?),
            spec,
            Some(valid_lft),
        )),
        RoutingEntry::Indirect(spec) => {
            RouteNetlinkMessage::NewRoute(route(None, spec, Some(valid_lft)))
        }
        RoutingEntry::Rule { from, rule: spec } => RouteNetlinkMessage::NewRule(rule(*from, spec)),
    };
    // Rules can be duplicated, so they need `NLM_F_EXCL`. Routes cannot, and an existing one is
    // not replaced because it may belong to another program.
    let flags = if matches!(entry, RoutingEntry::Rule { .. }) {
        NLM_F_CREATE | NLM_F_EXCL
    } else {
        NLM_F_CREATE
    };
    change_routing_entry(netlink, request, flags, &[libc::EEXIST], || format!("add {entry}")).await
}

/// Removes a route or rule. Succeeds if it is already gone.
pub async fn remove_routing_entry(
    netlink: &Addresses,
    entry: &RoutingEntry,
) -> Result<(), AddressError> {
    let request = match entry {
        RoutingEntry::Route { interface, route: spec } => match interface_index(interface) {
            Ok(index) => RouteNetlinkMessage::DelRoute(route(Some(index), spec, None)),
            // The routes were removed with the interface.
            Err(AddressError::NoInterface { .. }) => return Ok(()),
            Err(other) => return Err(other),
        },
        RoutingEntry::Indirect(spec) => RouteNetlinkMessage::DelRoute(route(None, spec, None)),
        RoutingEntry::Rule { from, rule: spec } => RouteNetlinkMessage::DelRule(rule(*from, spec)),
    };
    change_routing_entry(netlink, request, 0, &[libc::ESRCH, libc::ENOENT], || {
        format!("remove {entry}")
    })
    .await
}

/// Removes the routes and rules left by a previous run.
pub async fn remove_stale_routing_entries(netlink: &Addresses) -> Result<(), AddressError> {
    remove_routing_entries(netlink, MARK, is_vip_rule, |_| true).await
}

/// Removes the matching rules of both families, and the matching routes of `protocol` in the main
/// table. NAT reply routes are in their own tables.
pub async fn remove_routing_entries(
    netlink: &Addresses,
    protocol: u8,
    is_stale_rule: impl Fn(&RuleMessage) -> bool,
    is_stale_route: impl Fn(&RouteMessage) -> bool,
) -> Result<(), AddressError> {
    for family in [Family::V4, Family::V6] {
        let removal = |rule| is_stale_rule(&rule).then_some(RouteNetlinkMessage::DelRule(rule));
        let mut requests = select_rules(family, removal).map_err(AddressError::Routes)?;
        let routes = RouteQuery::main(family).by(protocol).list().map_err(AddressError::Routes)?;
        requests
            .extend(routes.into_iter().filter(&is_stale_route).map(RouteNetlinkMessage::DelRoute));
        for request in requests {
            let what = || "remove a route or policy rule left by a previous run".to_owned();
            change_routing_entry(netlink, request, 0, &[libc::ESRCH, libc::ENOENT], what).await?;
        }
    }
    Ok(())
}

/// Sends a change. The error numbers in `ignored` mean that it is already in effect.
async fn change_routing_entry(
    netlink: &Addresses,
    request: RouteNetlinkMessage,
    flags: u16,
    ignored: &[i32],
    what: impl FnOnce() -> String,
) -> Result<(), AddressError> {
    match netlink.request(request, flags).await {
        Err(source) if !source.raw_os_error().is_some_and(|number| ignored.contains(&number)) => {
            Err(AddressError::RoutingEntry { what: what(), source })
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

fn family(address: IpAddr) -> AddressFamily {
    if address.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 }
}

pub(crate) fn address(address: IpAddr) -> RouteAddress {
    match address {
        IpAddr::V4(address) => RouteAddress::Inet(address),
        IpAddr::V6(address) => RouteAddress::Inet6(address),
    }
}

/// `expires_in` is the lifetime of an IPv6 route that is being added.
fn route(interface: Option<u32>, spec: &VipRoute, expires_in: Option<Duration>) -> RouteMessage {
    let VipRoute { to, via, metric, .. } = spec;
    let mut message = RouteMessage::default();
    message.header.address_family = family(to.address);
    message.header.destination_prefix_length = to.length;
    message.header.table = RouteHeader::RT_TABLE_MAIN;
    message.header.protocol = RouteProtocol::from(MARK);
    message.header.kind = RouteType::Unicast;
    message.header.scope = if via.is_some() { RouteScope::Universe } else { RouteScope::Link };
    message.attributes = vec![RouteAttribute::Destination(address(to.address))];
    message.attributes.extend(spec.preferred_source().map(address).map(RouteAttribute::PrefSource));
    message.attributes.extend(interface.map(RouteAttribute::Oif));
    message.attributes.extend(via.map(address).map(RouteAttribute::Gateway));
    if via.is_some() && interface.is_some() {
        // A VIP is a host address, so there may be no subnet that contains the next hop.
        message.header.flags = RouteFlags::OnLink;
    }
    let first = to.address.is_ipv6().then_some(VipRoute::DEFAULT_IPV6_METRIC);
    message.attributes.extend(metric.or(first).map(RouteAttribute::Priority));
    if let Some(expires_in) = expires_in.filter(|_| to.address.is_ipv6()) {
        let seconds = u32::try_from(lifetime(expires_in).as_secs()).unwrap_or(u32::MAX);
        message.attributes.push(RouteAttribute::Expires(seconds));
    }
    message
}

fn rule(from: IpAddr, VipRule { to, table, priority }: &VipRule) -> RuleMessage {
    let mut message = RuleMessage::default();
    message.header.family = family(from);
    message.header.src_len = host_prefix(&from);
    message.header.action = RuleAction::ToTable;
    message.attributes = vec![
        RuleAttribute::Source(from),
        RuleAttribute::Table(*table),
        RuleAttribute::Priority(*priority),
        RuleAttribute::Protocol(RouteProtocol::from(MARK)),
    ];
    if let Some(to) = to {
        message.header.dst_len = to.length;
        message.attributes.push(RuleAttribute::Destination(to.address));
    }
    message
}

/// Returns true for rules built by [`rule`]. NAT reply rules with the same protocol match ports.
fn is_vip_rule(message: &RuleMessage) -> bool {
    let mut is_ours = false;
    let mut has_ports = false;
    for attribute in &message.attributes {
        match attribute {
            RuleAttribute::Protocol(by) => is_ours = *by == RouteProtocol::from(MARK),
            RuleAttribute::SourcePortRange(_) => has_ports = true,
            _ => {}
        }
    }
    is_ours && !has_ports
}
