//! Parses and writes `[[service.server]]`.

use super::{
    check::{self, CheckScope},
    forward,
    hints::{MISPLACED_TABLE_HINTS, PORTS},
    named_check::{self, NamedChecks},
    written,
};
use crate::{
    document::{Decoded, Located, TableReader, boolean, integer, parsed, text},
    problem::ProblemCollector,
    value,
    value::quoted,
};
use lvs_model::{
    Check, ForwardMethod, Keys, NodeName, RealServer, ServerName, ServerOrigin, Thresholds, Weight,
};
use std::{
    fmt::{self, Write},
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

const THRESHOLDS: std::ops::RangeInclusive<i64> = 0..=i32::MAX as i64;

/// A partly validated server.
#[derive(Clone, Default)]
pub(super) struct DraftServer {
    pub(super) at: usize,
    pub(super) name: Option<Located<ServerName>>,
    pub(super) address: Option<Located<IpAddr>>,
    pub(super) node: Option<NodeName>,
    pub(super) port: Option<Located<u16>>,
    pub(super) forward: Option<ForwardMethod>,
    pub(super) weight: Weight,
    pub(super) thresholds: Thresholds,
    pub(super) agentless: bool,
    pub(super) backup: bool,
    /// The server's own checks; `None` for an invalid one.
    pub(super) checks: Vec<Located<Option<Check>>>,
    /// With `Selected`, this is the template for a pool's members and has no name or address.
    pub(super) origin: ServerOrigin,
    pub(super) inherits_forward: bool,
    pub(super) has_named_check: bool,
    /// Its keys as written, if its resolved form might not reproduce them.
    pub(super) written: Option<Keys>,
    /// It stands for a server of the current configuration, and is only validated.
    pub(super) is_current: bool,
}

/// The service or pool that lists a server.
#[derive(Clone, Copy)]
pub(super) struct Parent<'t> {
    /// Its method; `None` if that is invalid.
    pub(super) forward: Option<ForwardMethod>,
    /// Its only check, from which a server's check inherits unset keys.
    pub(super) check: Option<&'t TableReader<'t>>,
    pub(super) named: &'t NamedChecks<'t>,
    pub(super) is_pool: bool,
}

pub(super) fn read<'t>(
    mut table: TableReader<'t>,
    parent: Parent<'t>,
    problems: &mut ProblemCollector<'_>,
) -> DraftServer {
    let name = table.required("name", parsed, problems);
    let (address, port) = endpoint(&mut table, value::host_address, problems);
    let node = table.optional("node", text(value::node_name), problems);
    let forward = forward::read(&mut table, parent.forward, problems);
    let weight = table.with_default("weight", integer(0..=65535), 1, problems);
    let upper = table.with_default("upper_threshold", integer(THRESHOLDS), 0, problems);
    let lower = table.optional("lower_threshold", integer(THRESHOLDS), problems);
    let agentless = table.with_default("agentless", boolean, false, problems);
    let backup = table.with_default("backup", boolean, false, problems);
    let title = if parent.is_pool { "[pool.server.check]" } else { "[service.server.check]" };
    let has_named_check = named_check::is_referenced(&table);
    let checks = named_check::tables(&mut table, title, parent.named, problems);
    let checks = checks.into_iter().map(|check| match parent.check {
        Some(inherited) if !check.has("type") => check.inheriting(inherited),
        Some(_) | None => check,
    });
    let scope = CheckScope::One(name.as_ref().map(|name| &name.value));
    let checks = check::read(checks.collect(), scope, problems);
    let inherits_forward = !forward::is_set(&table);
    let written = (parent.is_pool || !inherits_forward || table.has("check"))
        .then(|| written::keys(&table, scope, &checks));
    let at = table.at;
    table.finish_with_hints(&MISPLACED_TABLE_HINTS, problems);
    if let (Some(upper), Some(lower)) = (upper, lower.as_ref())
        && lower.value > upper
    {
        problems.add(
            lower.at,
            format!("`lower_threshold`: {} is above `upper_threshold` ({upper})", lower.value),
        );
    }
    DraftServer {
        at,
        name,
        address,
        node: node.map(|node| node.value),
        port,
        forward,
        weight: Weight(weight.unwrap_or(1)),
        thresholds: Thresholds {
            upper: upper.unwrap_or(0),
            lower: lower.map_or(0, |lower| lower.value),
        },
        agentless: agentless.unwrap_or(false),
        backup: backup.unwrap_or(false),
        checks,
        origin: ServerOrigin::Listed,
        inherits_forward,
        has_named_check,
        written,
        is_current: false,
    }
}

/// Parses `address` with `host`, and the port from `port` or the address's suffix.
pub(super) fn endpoint(
    table: &mut TableReader<'_>,
    host: fn(&str) -> Decoded<IpAddr>,
    problems: &mut ProblemCollector<'_>,
) -> (Option<Located<IpAddr>>, Option<Located<u16>>) {
    let with_port = |text: &str| match text.parse::<SocketAddr>() {
        Ok(both) if both.port() > 0 && !text.contains('%') => {
            Ok((host(&both.ip().to_string())?, Some(both.port())))
        }
        _ => Ok((host(text)?, None)),
    };
    let address = table.required("address", text(with_port), problems);
    let port = table.optional("port", integer(PORTS), problems);
    let attached =
        address.and_then(|Located { value: (_, port), at }| Some(Located { value: port?, at }));
    // The port in the address replaces that of the pool.
    let port = port.filter(|_| attached.is_none() || table.has_own("port"));
    if let Some((port, attached)) =
        port.zip(attached).filter(|(port, attached)| port.value != attached.value)
    {
        problems.add(
            port.at,
            format!("`port`: `address` already has port {}: give only one", attached.value),
        );
    }
    (address.map(|Located { value: (value, _), at }| Located { value, at }), port.or(attached))
}

impl DraftServer {
    /// Describes a current server to the validation. `at` must be unique and beyond the text.
    pub(super) fn of_current(server: &RealServer, at: usize) -> Self {
        let is_real = !server.is_selected();
        let checks = server.checks.iter().map(|check| Located { value: Some(check.clone()), at });
        Self {
            at,
            name: is_real.then(|| Located { value: server.name.clone(), at }),
            address: is_real.then_some(Located { value: server.address, at }),
            port: server.port.map(|value| Located { value, at }),
            forward: Some(server.forward),
            weight: server.weight,
            thresholds: server.thresholds,
            agentless: server.agentless,
            backup: server.backup,
            checks: checks.collect(),
            origin: server.origin,
            is_current: true,
            ..Self::default()
        }
    }

    /// `own_port` is the service's only port. A server port equal to it is dropped as redundant.
    pub(super) fn into_server(self, own_port: Option<u16>) -> Option<RealServer> {
        let checks: Option<Vec<Check>> = self.checks.into_iter().map(|check| check.value).collect();
        let (name, address) = match self.origin {
            ServerOrigin::Listed | ServerOrigin::Pool => (self.name?.value, self.address?.value),
            ServerOrigin::Selected => ("member".parse().ok()?, Ipv4Addr::UNSPECIFIED.into()),
        };
        Some(RealServer {
            name,
            address,
            origin: self.origin,
            node: self.node,
            port: self.port.map(|port| port.value).filter(|port| Some(*port) != own_port),
            weight: self.weight,
            forward: self.forward?,
            thresholds: self.thresholds,
            agentless: self.agentless,
            backup: self.backup,
            checks: checks?,
        })
    }
}

/// `inherited` is the method written at the service level.
pub(super) fn write(
    out: &mut String,
    server: &RealServer,
    inherited: ForwardMethod,
) -> fmt::Result {
    writeln!(out, "\n  [[service.server]]")?;
    writeln!(out, "  name = {}", quoted(server.name.as_str()))?;
    writeln!(out, "  address = {}", quoted(&server.address.to_string()))?;
    if let Some(node) = &server.node {
        writeln!(out, "  node = {}", quoted(node.as_str()))?;
    }
    if let Some(port) = server.port {
        writeln!(out, "  port = {port}")?;
    }
    if server.forward != inherited {
        forward::write(out, "  ", server.forward)?;
    }
    writeln!(out, "  weight = {}", server.weight.0)?;
    if server.thresholds.upper != 0 {
        writeln!(out, "  upper_threshold = {}", server.thresholds.upper)?;
    }
    if server.thresholds.lower != 0 {
        writeln!(out, "  lower_threshold = {}", server.thresholds.lower)?;
    }
    if server.backup {
        writeln!(out, "  backup = true")?;
    }
    if server.agentless {
        writeln!(out, "  agentless = true")?;
    }
    check::write(out, CheckScope::One(Some(&server.name)), &server.checks)
}
