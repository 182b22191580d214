//! Refuses calls to some ports of this machine's VIPs, without nftables.
//!
//! The rule must precede that of the local table, which has the highest priority. Rules of equal
//! priority apply in the order of their creation, so that one is added again behind it:
//! ```text
//! 0: from all to 10.0.0.100 iif lo ipproto tcp dport 5432 prohibit
//! 0: from all lookup local
//! ```

use super::table::select_rules;
use crate::{
    Family,
    addresses::io::address::{AddressError, Addresses, MARK},
    sysctls::settings::Calls,
};
use lvs_model::host_prefix;
use rtnetlink::{
    packet_core::NLM_F_CREATE,
    packet_route::{
        AddressFamily, IpProtocol,
        RouteNetlinkMessage::{DelRule, NewRule},
        route::RouteProtocol,
        rule::{RuleAction, RuleAttribute, RuleMessage, RulePortRange},
    },
};
use std::{collections::BTreeSet, net::SocketAddr};

/// Not [`MARK`] itself: the guard removes rules with that protocol when it starts.
const PROTOCOL: u8 = MARK + 1;

/// The calls whose rules are in force.
pub fn refused_calls() -> Result<BTreeSet<Calls>, AddressError> {
    let mut refused = BTreeSet::new();
    for family in Family::ALL {
        let rules = list(family)?;
        refused.extend(rules.iter().take_while(|rule| !is_local(rule)).filter_map(calls_of));
    }
    Ok(refused)
}

/// Makes these the only such calls.
pub async fn set_refused_calls(
    netlink: &Addresses,
    refused: &BTreeSet<Calls>,
) -> Result<(), AddressError> {
    for family in Family::ALL {
        let rules = list(family)?;
        let wanted = refused.iter().filter(|calls| Family::from_address(&calls.to.ip()) == family);
        let mut changes: Vec<_> = wanted.map(|calls| NewRule(rule(calls))).collect();
        // A deletion removes the first match, so no moment is without either rule.
        if let Some(local) =
            rules.iter().find(|rule| is_local(rule)).filter(|_| !changes.is_empty())
        {
            let mut local = local.clone();
            local.attributes.push(RuleAttribute::Priority(0));
            changes.extend([NewRule(local.clone()), DelRule(local)]);
        }
        changes.extend(rules.into_iter().filter(|rule| calls_of(rule).is_some()).map(DelRule));
        for change in changes {
            let flags = if matches!(change, NewRule(_)) { NLM_F_CREATE } else { 0 };
            netlink.request(change, flags).await.map_err(AddressError::ChangeRoute)?;
        }
    }
    Ok(())
}

/// The rules of priority 0, in order. The kernel omits that priority.
fn list(family: Family) -> Result<Vec<RuleMessage>, AddressError> {
    let is_later = |attribute: &RuleAttribute| matches!(attribute, RuleAttribute::Priority(1..));
    select_rules(family, |rule| (!rule.attributes.iter().any(is_later)).then_some(rule))
        .map_err(AddressError::Routes)
}

fn is_local(rule: &RuleMessage) -> bool {
    rule.header.action == RuleAction::ToTable && rule.header.table == libc::RT_TABLE_LOCAL
}

fn rule(Calls { to: port, interface }: &Calls) -> RuleMessage {
    let mut rule = RuleMessage::default();
    rule.header.family = if port.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    rule.header.action = RuleAction::Prohibit;
    rule.header.dst_len = host_prefix(&port.ip());
    rule.attributes = vec![
        RuleAttribute::Priority(0),
        RuleAttribute::Protocol(RouteProtocol::from(PROTOCOL)),
        RuleAttribute::Destination(port.ip()),
        RuleAttribute::IifName(interface.clone()),
        RuleAttribute::IpProtocol(IpProtocol::Tcp),
        RuleAttribute::DestinationPortRange(RulePortRange::new(port.port(), port.port())),
    ];
    rule
}

fn calls_of(rule: &RuleMessage) -> Option<Calls> {
    let mut address = None;
    let mut port = None;
    let mut interface = None;
    for attribute in &rule.attributes {
        match attribute {
            RuleAttribute::Destination(to) => address = Some(*to),
            RuleAttribute::DestinationPortRange(range) => port = Some(range.start),
            RuleAttribute::IifName(name) => interface = Some(name),
            _ => {}
        }
    }
    let is_ours = rule.attributes.contains(&RuleAttribute::Protocol(RouteProtocol::from(PROTOCOL)));
    is_ours.then_some(Calls::on(interface?, SocketAddr::new(address?, port?)))
}
