//! Removes the routes and rules of keepalived that the agent has replaced. Its static ones have the
//! same protocol number, so only the whole entry tells them apart.

use super::{
    KEEPALIVED_PROTOCOL,
    routes::{is_described_by, is_virtual},
};
use lvs_kernel::{
    RoutingEntry,
    io::{
        address::{AddressError, Addresses, interface_index},
        remove_routing_entries,
    },
};
use lvs_model::{VipGroup, VipRule, host_prefix};
use rtnetlink::packet_route::{
    route::{RouteAttribute, RouteMessage},
    rule::{RuleAttribute, RuleFlags, RuleMessage},
};

/// `groups` are the adopted ones, as keepalived's configuration has them.
pub async fn remove_keepalived_routing(
    netlink: &Addresses,
    groups: &[&VipGroup],
) -> Result<(), AddressError> {
    let entries: Vec<RoutingEntry> =
        groups.iter().flat_map(|group| RoutingEntry::for_group(group, |_| true)).collect();
    remove_routing_entries(
        netlink,
        KEEPALIVED_PROTOCOL,
        |rule| entries.iter().any(|entry| replaces_rule(entry, rule)),
        |route| entries.iter().any(|entry| replaces_route(entry, route)),
    )
    .await
}

fn replaces_route(entry: &RoutingEntry, found: &RouteMessage) -> bool {
    if !is_virtual(found, KEEPALIVED_PROTOCOL) {
        return false;
    }
    match entry {
        RoutingEntry::Route { interface, route } => {
            let has_interface = |index| found.attributes.contains(&RouteAttribute::Oif(index));
            is_described_by(found, route) && interface_index(interface).is_ok_and(has_interface)
        }
        RoutingEntry::Indirect(route) => is_described_by(found, route),
        RoutingEntry::Rule { .. } => false,
    }
}

fn replaces_rule(entry: &RoutingEntry, found: &RuleMessage) -> bool {
    let RoutingEntry::Rule { from, rule } = entry else { return false };
    let agrees = |attribute: &RuleAttribute| match attribute {
        RuleAttribute::Source(source) => source == from,
        RuleAttribute::Destination(address) => rule.to.is_some_and(|to| to.address == *address),
        RuleAttribute::Table(table) => *table == rule.table,
        RuleAttribute::Priority(priority) => {
            // An imported rule has the default if keepalived chose a priority itself.
            [*priority, VipRule::DEFAULT_PRIORITY].contains(&rule.priority)
        }
        // The kernel lists this also where it is not set.
        RuleAttribute::SuppressPrefixLen(length) => *length == u32::MAX,
        RuleAttribute::Protocol(_) => true,
        _ => false,
    };
    found.attributes.contains(&RuleAttribute::Protocol(KEEPALIVED_PROTOCOL.into()))
        && found.header.src_len == host_prefix(from)
        && found.header.dst_len == rule.to.map_or(0, |to| to.length)
        && found.header.tos == 0
        && !found.header.flags.contains(RuleFlags::Invert)
        && found.attributes.iter().all(agrees)
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::VipRoute;
    use rtnetlink::packet_route::{AddressFamily, route::RouteHeader};

    const VIP: [u8; 4] = [192, 0, 2, 10];

    #[test]
    fn route_of_another_family_table_or_metric_stays() {
        let entry = RoutingEntry::Indirect(VipRoute::new("0.0.0.0/0".parse().unwrap(), VIP.into()));
        for (family, table, metric, is_replaced) in [
            (AddressFamily::Inet, RouteHeader::RT_TABLE_MAIN, None, true),
            (AddressFamily::Inet6, RouteHeader::RT_TABLE_MAIN, None, false),
            (AddressFamily::Inet, 100, None, false),
            (AddressFamily::Inet, RouteHeader::RT_TABLE_MAIN, Some(50), false),
        ] {
            let mut found = RouteMessage::default();
            found.header.protocol = KEEPALIVED_PROTOCOL.into();
            found.header.address_family = family;
            found.header.table = table;
            found.attributes.extend(metric.map(RouteAttribute::Priority));
            assert_eq!(replaces_route(&entry, &found), is_replaced, "{found:?}");
        }
    }

    #[test]
    fn other_rule_for_the_same_table_stays() {
        let rule = VipRule { to: None, table: 100, priority: 50 };
        let entry = RoutingEntry::Rule { from: VIP.into(), rule };
        for (source, further, is_replaced) in [
            (VIP, RuleAttribute::Priority(50), true),
            (VIP, RuleAttribute::Priority(60), false),
            (VIP, RuleAttribute::FwMark(7), false),
            ([192, 0, 2, 1], RuleAttribute::Priority(50), false),
        ] {
            let mut found = RuleMessage::default();
            found.header.src_len = 32;
            found.attributes = vec![
                RuleAttribute::Protocol(KEEPALIVED_PROTOCOL.into()),
                RuleAttribute::Table(100),
                RuleAttribute::Source(source.into()),
                further,
            ];
            assert_eq!(replaces_rule(&entry, &found), is_replaced, "{found:?}");
        }
    }
}
