//! Parses and writes `[ipvs]`.

use super::{connection_sync, hints::MISPLACED_TABLE_HINTS};
use crate::{
    document::{Decoded, TableReader, boolean, clip, parsed, text},
    problem::ProblemCollector,
    value,
    value::quoted,
};
use lvs_model::{DurationText, IpvsSettings, IpvsValues, NodeName, ipvs::TIMEOUTS};
use std::{
    collections::BTreeMap,
    fmt::{self, Write},
    ops::RangeInclusive,
    time::Duration,
};
use toml::de::DeValue;

/// The range in ipvsadm(8).
const SECONDS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(31 * 24);
const MAX_VALUE_BYTES: usize = 256;

pub(super) fn read(
    mut table: TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> IpvsSettings {
    let all = values(&mut table, "[ipvs.sysctl]", problems);
    let nodes = table.table("node", "[ipvs.node]", problems);
    let is_switch = |value: &DeValue<'_>| !matches!(value, DeValue::Table(_) | DeValue::Array(_));
    let (sync, no_sync) = if table.peek("sync").is_some_and(is_switch) {
        (None, table.optional("sync", boolean, problems).is_some_and(|is_on| !is_on.value))
    } else {
        let sync = table.table("sync", "[ipvs.sync]", problems);
        (sync.map(|table| connection_sync::read(table, problems)), false)
    };
    table.finish_with_hints(&MISPLACED_TABLE_HINTS, problems);
    let nodes = nodes
        .map_or_default(|table| table.each_table(value::node_name, "[ipvs.node.NAME]", problems));
    let of_node = |(name, mut table): (NodeName, TableReader<'_>)| {
        let values = values(&mut table, "[ipvs.node.NAME.sysctl]", problems);
        table.finish(problems);
        (name, values)
    };
    let nodes: BTreeMap<_, _> = nodes.into_iter().map(of_node).collect();
    if let Some(sync) = &sync {
        connection_sync::check(sync, nodes.values().chain([&all]), problems);
    }
    IpvsSettings { all, nodes, sync: sync.map(|sync| sync.value), no_sync }
}

/// Parses the timeouts and the sysctl subtable, whose header is `title`.
fn values(
    table: &mut TableReader<'_>,
    title: &'static str,
    problems: &mut ProblemCollector<'_>,
) -> IpvsValues {
    let sysctls = table.table("sysctl", title, problems);
    let mut values =
        sysctls.map_or_else(BTreeMap::new, |table| table.each(sysctl, setting, problems));
    for name in TIMEOUTS {
        if let Some(timeout) = table.optional(name, text(value::duration(SECONDS)), problems) {
            if timeout.value.subsec_nanos() != 0 {
                problems.add(timeout.at, format!("`{name}`: use whole seconds"));
            }
            values.insert(name.to_owned(), timeout.value.as_secs().to_string());
        }
    }
    values
}

/// The `NAME` of `net.ipv4.vs.NAME`. Unknown names are allowed, for newer kernels.
fn sysctl(name: &str) -> Decoded<String> {
    let legal = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    if !name.is_empty() && name.len() <= 64 && name.chars().all(legal) && !TIMEOUTS.contains(&name)
    {
        return Ok(name.to_owned());
    }
    Err(format!(
        "`{}` is not a valid sysctl name: give the part after net.ipv4.vs, like `conn_reuse_mode`",
        clip(name)
    ))
}

fn setting(value: &DeValue<'_>) -> Decoded<String> {
    match value {
        DeValue::Integer(digits) => Ok(digits.to_string()),
        DeValue::Boolean(on) => Ok(u8::from(*on).to_string()),
        other => {
            let text: String = parsed(other)?;
            let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
            let is_printable = !words.is_empty()
                && words.len() <= MAX_VALUE_BYTES
                && !words.chars().any(char::is_control);
            is_printable
                .then_some(words)
                .ok_or_else(|| format!("`{}` is not a valid sysctl value", clip(&text)))
        }
    }
}

pub(super) fn write(out: &mut String, settings: &IpvsSettings) -> fmt::Result {
    if !settings.all.is_empty() || settings.sync.is_some() || settings.no_sync {
        writeln!(out, "[ipvs]")?;
        if settings.no_sync {
            writeln!(out, "sync = false")?;
        }
        write_values(out, "ipvs", &settings.all)?;
    }
    for (node, values) in &settings.nodes {
        let table = format!("ipvs.node.{}", quoted(node.as_str()));
        writeln!(out, "\n[{table}]")?;
        write_values(out, &table, values)?;
    }
    settings.sync.iter().try_for_each(|sync| connection_sync::write(out, sync))
}

fn write_values(out: &mut String, table: &str, values: &IpvsValues) -> fmt::Result {
    let (timeouts, sysctls): (Vec<_>, Vec<_>) =
        values.iter().partition(|(name, _)| TIMEOUTS.contains(&name.as_str()));
    for (name, seconds) in timeouts {
        let timeout = Duration::from_secs(seconds.parse().unwrap_or_default());
        writeln!(out, "{name} = {}", quoted(&DurationText(timeout).to_string()))?;
    }
    if !sysctls.is_empty() {
        writeln!(out, "\n  [{table}.sysctl]")?;
    }
    sysctls.into_iter().try_for_each(|value| line(out, value))
}

fn line(out: &mut String, (name, value): (&String, &String)) -> fmt::Result {
    match value.parse::<i64>() {
        Ok(number) if number.to_string() == *value => writeln!(out, "  {name} = {value}"),
        _ => writeln!(out, "  {name} = {}", quoted(value)),
    }
}
