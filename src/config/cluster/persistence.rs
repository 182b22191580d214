//! Parses and writes `[service.persistence]`.

use super::hints::MISPLACED_TABLE_HINTS;
use crate::{
    document::{TableReader, integer, parsed, text},
    problem::ProblemCollector,
    value,
    value::quoted,
};
use lvs_model::{DurationText, Persistence};
use std::{
    fmt::{self, Write},
    ops::RangeInclusive,
    time::Duration,
};

/// The default in ipvsadm(8).
const DEFAULT_TIMEOUT: Duration = Duration::from_mins(5);
/// The range in ipvsadm(8).
const TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(31 * 24);

pub(super) fn read(
    mut table: TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<Persistence> {
    let timeout = table.optional("timeout", text(value::duration(TIMEOUTS)), problems);
    let ipv4_prefix = table.with_default("ipv4_prefix", integer(1..=32), 32, problems);
    let ipv6_prefix = table.with_default("ipv6_prefix", integer(1..=128), 128, problems);
    let engine = table.optional("engine", parsed, problems);
    let is_invalid =
        table.has("timeout") && timeout.is_none() || table.has("engine") && engine.is_none();
    table.finish_with_hints(&MISPLACED_TABLE_HINTS, problems);
    if let Some(fractional) = timeout.as_ref().filter(|timeout| timeout.value.subsec_nanos() != 0) {
        problems.add(fractional.at, "`timeout`: use whole seconds");
    }
    let timeout = timeout.map_or(DEFAULT_TIMEOUT, |timeout| timeout.value);
    let engine = engine.map(|engine| engine.value);
    (!is_invalid).then_some(Persistence {
        timeout,
        ipv4_prefix: ipv4_prefix?,
        ipv6_prefix: ipv6_prefix?,
        engine,
    })
}

pub(super) fn write(out: &mut String, persistence: &Persistence) -> fmt::Result {
    writeln!(out, "\n  [service.persistence]")?;
    writeln!(out, "  timeout = {}", quoted(&DurationText(persistence.timeout).to_string()))?;
    if persistence.ipv4_prefix != 32 {
        writeln!(out, "  ipv4_prefix = {}", persistence.ipv4_prefix)?;
    }
    if persistence.ipv6_prefix != 128 {
        writeln!(out, "  ipv6_prefix = {}", persistence.ipv6_prefix)?;
    }
    persistence
        .engine
        .as_ref()
        .map_or(Ok(()), |engine| writeln!(out, "  engine = {}", quoted(&engine.to_string())))
}
