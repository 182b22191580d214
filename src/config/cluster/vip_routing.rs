//! Parses and writes `[[vip.route]]` and `[[vip.rule]]`.

use crate::{
    document::{Decoded, Located, TableReader, integer, parsed, text},
    problem::ProblemCollector,
    value,
    value::quoted,
};
use lvs_model::{IpPrefix, VipRoute, VipRouting, VipRule, is_link_scoped};
use std::{
    fmt::{self, Write},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};
use toml::de::DeValue;

/// Maximum routes, and maximum rules, per group. Each costs a kernel request whenever the addresses
/// are refreshed.
const MAX_EACH: usize = 64;
/// The priority of the main table's rule.
const MAIN_TABLE_PRIORITY: i64 = 32_766;

/// Partly validated routes and rules.
#[derive(Default)]
pub(super) struct DraftRouting {
    /// Errors about a route point to its `to` key in the file.
    pub(super) routes: Vec<Located<VipRoute>>,
    rules: Vec<VipRule>,
}

impl DraftRouting {
    pub(super) fn into_routing(self) -> VipRouting {
        VipRouting {
            routes: self.routes.into_iter().map(|route| route.value).collect(),
            rules: self.rules.into_iter().collect(),
        }
    }
}

/// `addresses` are those of the group.
pub(super) fn read(
    table: &mut TableReader<'_>,
    addresses: &[Located<IpAddr>],
    problems: &mut ProblemCollector<'_>,
) -> DraftRouting {
    let routes = table.tables("route", "[[vip.route]]", problems);
    let rules = table.tables("rule", "[[vip.rule]]", problems);
    for (tables, title) in [(&routes, "[[vip.route]]"), (&rules, "[[vip.rule]]")] {
        if let Some(table) = tables.get(MAX_EACH) {
            problems.add(table.at, format!("{title}: at most {MAX_EACH} per VIP group"));
        }
    }
    let addresses = addresses.iter().map(|address| address.value);
    let addresses: Vec<IpAddr> = addresses.filter(|address| !is_link_scoped(address)).collect();
    DraftRouting {
        routes: routes.into_iter().filter_map(|table| route(table, &addresses, problems)).collect(),
        rules: rules.into_iter().filter_map(|table| rule(table, &addresses, problems)).collect(),
    }
}

fn route(
    mut table: TableReader<'_>,
    addresses: &[IpAddr],
    problems: &mut ProblemCollector<'_>,
) -> Option<Located<VipRoute>> {
    let to = table.required("to", parsed::<IpPrefix>, problems);
    let via = table.optional("via", text(value::on_link_address), problems);
    let interface = table.optional("interface", or_false(text(value::interface)), problems);
    let source = table.optional("source", or_false(text(value::host_address)), problems);
    let metric = table.optional("metric", integer(1..=i64::from(u32::MAX)), problems);
    table.finish(problems);
    let to = to?;
    let is_same_family = |address: &IpAddr| address.is_ipv4() == to.value.address.is_ipv4();
    if let Some(via) = via.as_ref().filter(|via| !is_same_family(&via.value)) {
        problems.add(
            via.at,
            format!(
                "{} cannot be a next hop for {}: the address families differ",
                via.value, to.value
            ),
        );
    }
    let no_interface = interface.as_ref().filter(|interface| interface.value.is_none());
    if let Some(key) = no_interface
        && via.as_ref().is_none_or(|via| is_link_scoped(&via.value))
    {
        problems.add(key.at, "`interface = false` needs a `via` that is not link-local");
    }
    let no_interface = no_interface.is_some();
    let source = route_source(source, &to, addresses, problems)?;
    let value = VipRoute {
        to: to.value,
        via: via.map(|via| via.value),
        interface: interface.and_then(|interface| interface.value),
        source,
        metric: metric.map(|metric| metric.value),
        no_source: source.is_unspecified(),
        no_interface,
    };
    Some(Located { value, at: to.at })
}

/// The source address of a route: the written one, the unspecified one for `false`, or else the
/// group's first of the route's family.
fn route_source(
    source: Option<Located<Option<IpAddr>>>,
    to: &Located<IpPrefix>,
    addresses: &[IpAddr],
    problems: &mut ProblemCollector<'_>,
) -> Option<IpAddr> {
    let is_same_family = |address: &IpAddr| address.is_ipv4() == to.value.address.is_ipv4();
    let source = match source {
        Some(Located { value: Some(source), at })
            if !addresses.contains(&source) || !is_same_family(&source) =>
        {
            problems.add(
                at,
                format!(
                    "`source`: {source} must be an address of the group in the same family as {}",
                    to.value
                ),
            );
            return None;
        }
        Some(Located { value: None, .. }) if to.value.address.is_ipv4() => {
            Some(Ipv4Addr::UNSPECIFIED.into())
        }
        Some(source) => source.value.or(Some(Ipv6Addr::UNSPECIFIED.into())),
        None => addresses.iter().copied().find(is_same_family),
    };
    if source.is_none() {
        let what = "a route needs a source address from its group, but the group has none";
        problems.add(to.at, format!("{what} in the family of {}", to.value));
    }
    source
}

/// Decodes `false`, which leaves the choice to the kernel, as `None`.
fn or_false<T>(
    decode: impl Fn(&DeValue<'_>) -> Decoded<T>,
) -> impl Fn(&DeValue<'_>) -> Decoded<Option<T>> {
    move |value| match value {
        DeValue::Boolean(false) => Ok(None),
        other => decode(other).map(Some),
    }
}

fn rule(
    mut table: TableReader<'_>,
    addresses: &[IpAddr],
    problems: &mut ProblemCollector<'_>,
) -> Option<VipRule> {
    let to = table.optional("to", parsed::<IpPrefix>, problems);
    let number = table.required("table", integer(1..=i64::from(u32::MAX)), problems);
    let priority = table.with_default(
        "priority",
        integer(1..=MAIN_TABLE_PRIORITY - 1),
        VipRule::DEFAULT_PRIORITY,
        problems,
    );
    table.finish(problems);
    if let Some(to) = &to
        && !addresses.iter().any(|address| address.is_ipv4() == to.value.address.is_ipv4())
    {
        problems.add(
            to.at,
            format!(
                "a rule matches packets from its group's addresses, but the group has none in the \
             family of {}",
                to.value
            ),
        );
    }
    Some(VipRule { to: to.map(|to| to.value), table: number?.value, priority: priority? })
}

pub(super) fn write(out: &mut String, routing: &VipRouting) -> fmt::Result {
    for VipRoute { to, via, interface, source, metric, no_source, no_interface } in &routing.routes
    {
        writeln!(out, "\n  [[vip.route]]\n  to = {}", quoted(&to.to_string()))?;
        via.iter().try_for_each(|via| writeln!(out, "  via = {}", quoted(&via.to_string())))?;
        interface
            .iter()
            .try_for_each(|interface| writeln!(out, "  interface = {}", quoted(interface)))?;
        if *no_interface {
            writeln!(out, "  interface = false")?;
        }
        let source = if *no_source { "false".to_owned() } else { quoted(&source.to_string()) };
        writeln!(out, "  source = {source}")?;
        metric.iter().try_for_each(|metric| writeln!(out, "  metric = {metric}"))?;
    }
    for VipRule { to, table, priority } in &routing.rules {
        writeln!(out, "\n  [[vip.rule]]")?;
        to.iter().try_for_each(|to| writeln!(out, "  to = {}", quoted(&to.to_string())))?;
        writeln!(out, "  table = {table}")?;
        if *priority != VipRule::DEFAULT_PRIORITY {
            writeln!(out, "  priority = {priority}")?;
        }
    }
    Ok(())
}
