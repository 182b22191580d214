//! Finds the VRF of an interface, and lets IPVS reach the servers in it.
//!
//! IPVS looks up the route to a server outside any VRF. Its lookups carry no ports, unlike those
//! of programs, so three policy rules can send IPVS alone to the VRF's table:
//! ```text
//! 7450: from all iif lo dport 1-65534 goto 7452
//! 7451: from all to 10.0.1.0/24 iif lo lookup 10
//! 7452: from all nop
//! ```

use crate::{
    Family,
    addresses::io::address::{AddressError, Addresses, LOOPBACK, MARK},
    routes::io::table::select_rules,
    sysctls::settings::director::VrfNetwork,
};
use lvs_model::IpPrefix;
use rtnetlink::{
    packet_core::{NLM_F_CREATE, NLM_F_EXCL},
    packet_route::{
        AddressFamily, RouteNetlinkMessage,
        link::{InfoPortData, InfoVrf, LinkAttribute, LinkInfo, LinkMessage},
        route::RouteProtocol,
        rule::{RuleAction, RuleAttribute, RuleMessage, RulePortRange},
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

const SKIP: u32 = 7450;
const LOOK_UP: u32 = 7451;
const END: u32 = 7452;
/// Not [`MARK`] itself: the guard removes rules with that protocol when it starts.
const PROTOCOL: u8 = MARK + 1;

/// The VRF that an interface belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Vrf {
    /// The index of the VRF device.
    pub index: u32,
    /// Its routing table.
    pub table: u32,
}

/// The interface's VRF; `None` also if the interface is gone.
pub async fn vrf_of(netlink: &Addresses, interface: &str) -> Option<Vrf> {
    if !Path::new("/sys/class/net").join(interface).join("master").exists() {
        return None;
    }
    let mut named = LinkMessage::default();
    named.attributes.push(LinkAttribute::IfName(interface.to_owned()));
    let response = netlink.request(RouteNetlinkMessage::GetLink(named), 0).await.ok()?;
    let Some(RouteNetlinkMessage::NewLink(link)) = response.first() else { return None };
    let mut index = None;
    let mut table = None;
    for attribute in &link.attributes {
        match attribute {
            LinkAttribute::Controller(master) => index = Some(*master),
            LinkAttribute::LinkInfo(infos) => table = infos.iter().find_map(table_of),
            _ => {}
        }
    }
    Some(Vrf { index: index?, table: table? })
}

/// The routing table of each interface that has an address and is in a VRF.
pub async fn vrf_tables(netlink: &Addresses) -> Result<BTreeMap<String, u32>, AddressError> {
    let mut tables = BTreeMap::new();
    if Path::new("/sys/module/vrf").exists() {
        for interface in
            netlink.list().await?.into_iter().map(|found| found.interface).collect::<BTreeSet<_>>()
        {
            tables.extend(vrf_of(netlink, &interface).await.map(|vrf| (interface, vrf.table)));
        }
    }
    Ok(tables)
}

/// The networks that IPVS looks up in a VRF. `None`: the rules around them are incomplete.
pub fn vrf_networks(family: Family) -> Result<Option<BTreeSet<VrfNetwork>>, AddressError> {
    let rules = vrf_rules(family)?;
    let networks: BTreeSet<VrfNetwork> = rules.iter().filter_map(network_of).collect();
    Ok((rules.is_empty() || rules.len() == networks.len() + 2).then_some(networks))
}

/// Makes these the only such networks. Rules that are right stay in place.
pub async fn set_vrf_networks(
    netlink: &Addresses,
    family: Family,
    networks: &BTreeSet<VrfNetwork>,
) -> Result<(), AddressError> {
    let is_stale = |rule: &RuleMessage| {
        network_of(rule).map_or(networks.is_empty(), |found| !networks.contains(&found))
    };
    let mut stale: Vec<RuleMessage> = vrf_rules(family)?.into_iter().filter(is_stale).collect();
    // Remove the lookups first: the skip rule must stay for as long as any exists.
    stale.sort_by_key(|rule| rule.header.action != RuleAction::ToTable);
    for rule in stale {
        netlink
            .request(RouteNetlinkMessage::DelRule(rule), 0)
            .await
            .map_err(AddressError::ChangeRoute)?;
    }
    for rule in rules(family, networks) {
        match netlink.request(RouteNetlinkMessage::NewRule(rule), NLM_F_CREATE | NLM_F_EXCL).await {
            Err(error) if error.raw_os_error() != Some(libc::EEXIST) => {
                return Err(AddressError::ChangeRoute(error));
            }
            Ok(_) | Err(_) => {}
        }
    }
    Ok(())
}

fn vrf_rules(family: Family) -> Result<Vec<RuleMessage>, AddressError> {
    let is_ours = |rule: &RuleMessage| {
        rule.attributes.contains(&RuleAttribute::Protocol(RouteProtocol::from(PROTOCOL)))
            && (SKIP..=END)
                .any(|priority| rule.attributes.contains(&RuleAttribute::Priority(priority)))
    };
    select_rules(family, |rule| is_ours(&rule).then_some(rule)).map_err(AddressError::Routes)
}

fn table_of(info: &LinkInfo) -> Option<u32> {
    let LinkInfo::PortData(InfoPortData::VrfPort(port)) = info else { return None };
    port.iter()
        .find_map(|info| if let InfoVrf::TableId(table) = info { Some(*table) } else { None })
}

fn address_family(family: Family) -> AddressFamily {
    if family == Family::V4 { AddressFamily::Inet } else { AddressFamily::Inet6 }
}

fn rules(family: Family, networks: &BTreeSet<VrfNetwork>) -> Vec<RuleMessage> {
    if networks.is_empty() {
        return Vec::new();
    }
    let rule = |priority, action, length, attributes: &[RuleAttribute]| {
        let mut rule = RuleMessage::default();
        rule.header.family = address_family(family);
        rule.header.action = action;
        rule.header.dst_len = length;
        rule.attributes = vec![
            RuleAttribute::Priority(priority),
            RuleAttribute::Protocol(RouteProtocol::from(PROTOCOL)),
        ];
        rule.attributes.extend_from_slice(attributes);
        rule
    };
    let local = || RuleAttribute::IifName(LOOPBACK.to_owned());
    let ports = RuleAttribute::DestinationPortRange(RulePortRange::new(1, u16::MAX - 1));
    let around = [
        rule(END, RuleAction::Nop, 0, &[]),
        rule(SKIP, RuleAction::Goto, 0, &[local(), ports, RuleAttribute::Goto(END)]),
    ];
    let look_up = |VrfNetwork { network, table }: &VrfNetwork| {
        let attributes =
            [local(), RuleAttribute::Destination(network.address), RuleAttribute::Table(*table)];
        rule(LOOK_UP, RuleAction::ToTable, network.length, &attributes)
    };
    around.into_iter().chain(networks.iter().map(look_up)).collect()
}

fn network_of(rule: &RuleMessage) -> Option<VrfNetwork> {
    let mut network = None;
    let mut table = None;
    for attribute in &rule.attributes {
        match attribute {
            RuleAttribute::Destination(address) => {
                network = IpPrefix::new(*address, rule.header.dst_len)
            }
            RuleAttribute::Table(number) => table = Some(*number),
            _ => {}
        }
    }
    Some(VrfNetwork { network: network?, table: table? })
}
