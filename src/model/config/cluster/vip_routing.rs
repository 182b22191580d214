//! Parses and writes `[[vip.route]]` and `[[vip.rule]]`.

use crate::{config::{document::{At, Decoded, Table, integer, parsed, text}, problem::ProblemCollector, value::{self, quoted}}, IpPrefix, VipRoute, VipRouting, VipRule};
use std::{
    fmt::{self, Write},
    net::{IpAddr, Ipv6Addr},
};

/// Maximum routes, and maximum rules, per group. Each costs a kernel request whenever the addresses
/// are refreshed.
const MAX_EACH: usize = 64;
/// Sorts after the rules for NAT return traffic on real servers.
const PRIORITY: u32 = 7401;
/// The priority of the main table's rule.
const LAST_PRIORITY: i64 = 32_766;

/// Partly validated routes and rules.
#[derive(Default)]
pub(super) struct DraftRouting {
    /// Positioned at their `to` key.
    pub(super) routes: Vec<At<VipRoute>>,
    rules: Vec<VipRule>,
}

impl DraftRouting {
    pub(super) fn into_routing(self) -> VipRouting {
        VipRouting { routes: self.routes.into_iter().map(|route| route.value).collect(), rules: self.rules.into_iter().collect() }
    }
}

/// `addresses` are those of the group.
pub(super) fn read(table: &mut Table<'_>, addresses: &[At<IpAddr>], findings: &mut ProblemCollector<'_>) -> DraftRouting {
    let (routes, rules) = (table.tables("route", "[[vip.route]]", findings), table.tables("rule", "[[vip.rule]]", findings));
    for (tables, title) in [(&routes, "[[vip.route]]"), (&rules, "[[vip.rule]]")] {
        if let Some(table) = tables.get(MAX_EACH) {
            findings.add(table.at, format!("{title}: at most {MAX_EACH} per VIP group"));
        }
    }
    let addresses: Vec<IpAddr> = addresses.iter().map(|address| address.value).collect();
    DraftRouting {
        routes: routes.into_iter().filter_map(|table| route(table, &addresses, findings)).collect(),
        rules: rules.into_iter().filter_map(|table| rule(table, &addresses, findings)).collect(),
    }
}

fn route(mut table: Table<'_>, addresses: &[IpAddr], findings: &mut ProblemCollector<'_>) -> Option<At<VipRoute>> {
    let to = table.required("to", parsed::<IpPrefix>, findings);
    let via = table.optional("via", text(next_hop), findings);
    let interface = table.optional("interface", text(value::interface), findings);
    let source = table.optional("source", text(value::host_address), findings);
    let metric = table.optional("metric", integer(1..=i64::from(u32::MAX)), findings);
    table.finish(findings);
    let to = to?;
    let is_alike = |address: &IpAddr| address.is_ipv4() == to.value.address.is_ipv4();
    if let Some(via) = via.as_ref().filter(|via| !is_alike(&via.value)) {
        findings.add(via.at, format!("{} cannot be a next hop for {}: the address families differ", via.value, to.value));
    }
    let source = match source {
        Some(source) if !addresses.contains(&source.value) || !is_alike(&source.value) => {
            findings.add(
                source.at,
                format!("`source`: {} must be an address of the group in the same family as {}", source.value, to.value),
            );
            return None;
        }
        Some(source) => Some(source.value),
        None => addresses.iter().copied().find(is_alike),
    };
    let Some(source) = source else {
        findings.add(to.at, format!("a route needs a source address from its group, but the group has none in the family of {}", to.value));
        return None;
    };
    let value = VipRoute {
        to: to.value,
        via: via.map(|via| via.value),
        interface: interface.map(|interface| interface.value),
        source,
        metric: metric.map(|metric| metric.value),
    };
    Some(At { value, at: to.at })
}

/// IPv6 routers are usually addressed by their link-local address.
fn next_hop(text: &str) -> Decoded<IpAddr> {
    match text.parse::<Ipv6Addr>() {
        Ok(address) if address.is_unicast_link_local() => Ok(address.into()),
        Ok(_) | Err(_) => value::host_address(text),
    }
}

fn rule(mut table: Table<'_>, addresses: &[IpAddr], findings: &mut ProblemCollector<'_>) -> Option<VipRule> {
    let to = table.optional("to", parsed::<IpPrefix>, findings);
    let number = table.required("table", integer(1..=i64::from(u32::MAX)), findings);
    let priority = table.with_default("priority", integer(1..=LAST_PRIORITY - 1), PRIORITY, findings);
    table.finish(findings);
    if let Some(to) = &to
        && !addresses.iter().any(|address| address.is_ipv4() == to.value.address.is_ipv4())
    {
        findings.add(to.at, format!("a rule matches packets from its group's addresses, but the group has none in the family of {}", to.value));
    }
    Some(VipRule { to: to.map(|to| to.value), table: number?.value, priority: priority? })
}

pub(super) fn write(out: &mut String, routing: &VipRouting) -> fmt::Result {
    for VipRoute { to, via, interface, source, metric } in &routing.routes {
        writeln!(out, "\n  [[vip.route]]\n  to = {}", quoted(&to.to_string()))?;
        via.iter().try_for_each(|via| writeln!(out, "  via = {}", quoted(&via.to_string())))?;
        interface.iter().try_for_each(|interface| writeln!(out, "  interface = {}", quoted(interface)))?;
        writeln!(out, "  source = {}", quoted(&source.to_string()))?;
        metric.iter().try_for_each(|metric| writeln!(out, "  metric = {metric}"))?;
    }
    for VipRule { to, table, priority } in &routing.rules {
        writeln!(out, "\n  [[vip.rule]]")?;
        to.iter().try_for_each(|to| writeln!(out, "  to = {}", quoted(&to.to_string())))?;
        writeln!(out, "  table = {table}")?;
        if *priority != PRIORITY {
            writeln!(out, "  priority = {priority}")?;
        }
    }
    Ok(())
}
