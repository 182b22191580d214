//! Parses and writes `[ipvs.sync]`.

use super::hints::PORTS;
use crate::{
    document::{Decoded, Located, TableReader, clip, integer, text},
    problem::ProblemCollector,
    value,
    value::quoted,
};
use lvs_model::{ConnectionSync, IpvsValues};
use std::{
    fmt::{self, Write},
    net::IpAddr,
    ops::RangeInclusive,
};

/// The range that every kernel accepts for a backup daemon (`start_sync_thread` in
/// `net/netfilter/ipvs/ip_vs_sync.c`).
const MAX_BYTES: RangeInclusive<i64> = 1024..=65487;

/// Invalid values are reported and replaced by defaults.
pub(super) fn read(
    mut table: TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Located<ConnectionSync> {
    let at = table.at;
    let has_keys = table.own().next().is_some();
    let group = table.optional("group", text(group), problems);
    let sync =
        group.map_or_else(ConnectionSync::default, |group| ConnectionSync::in_group(group.value));
    let interface = table.optional("interface", text(value::interface), problems);
    let id = table.optional("id", integer(1..=255), problems);
    let port = table.optional("port", integer(PORTS), problems);
    let ttl = table.optional("ttl", integer(1..=255), problems);
    let max_bytes = table.optional("maxlen", integer(MAX_BYTES), problems);
    table.finish(problems);
    let value = ConnectionSync {
        interface: interface.map(|found| found.value),
        id: id.map_or(sync.id, |found| found.value),
        group: sync.group,
        port: port.map_or(sync.port, |found| found.value),
        ttl: ttl.map_or(sync.ttl, |found| found.value),
        max_bytes: max_bytes.map_or(sync.max_bytes, |found| found.value),
        names_defaults: false,
    };
    Located { value: if has_keys { value.with_keys() } else { value }, at }
}

fn group(text: &str) -> Decoded<IpAddr> {
    let group = text.parse().ok().filter(IpAddr::is_multicast);
    group.ok_or_else(|| {
        format!("`{}` is not a multicast group like 224.0.0.81 or ff02::81", clip(text))
    })
}

/// Every director runs the backup daemon, including the active one, so `backup_only` would stop all
/// forwarding.
pub(super) fn check<'v>(
    sync: &Located<ConnectionSync>,
    mut sysctls: impl Iterator<Item = &'v IpvsValues>,
    problems: &mut ProblemCollector<'_>,
) {
    if sysctls.any(|values| values.get("backup_only").is_some_and(|value| value != "0")) {
        problems.add(
            sync.at,
            "with [ipvs.sync], `backup_only` stops directors from forwarding: remove it from the \
             sysctls",
        );
    }
}

pub(super) fn write(out: &mut String, sync: &ConnectionSync) -> fmt::Result {
    let ConnectionSync { interface, id, group, port, ttl, max_bytes, names_defaults } = sync;
    let default = ConnectionSync::in_group(*group);
    writeln!(out, "\n  [ipvs.sync]")?;
    if *names_defaults {
        writeln!(out, "  id = {id}")?;
    }
    interface
        .iter()
        .try_for_each(|interface| writeln!(out, "  interface = {}", quoted(interface)))?;
    if *group != ConnectionSync::default().group {
        writeln!(out, "  group = {}", quoted(&group.to_string()))?;
    }
    let numbers = [
        ("id", u16::from(*id), u16::from(default.id)),
        ("port", *port, default.port),
        ("ttl", u16::from(*ttl), u16::from(default.ttl)),
        ("maxlen", *max_bytes, default.max_bytes),
    ];
    let mut others = numbers.into_iter().filter(|(_, value, default)| value != default);
    others.try_for_each(|(name, value, _)| writeln!(out, "  {name} = {value}"))
}
