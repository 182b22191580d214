//! Parses and writes `[placement]` and the `prefer`, `only`, `preempt` and `preempt_delay` keys of
//! `[[vip]]`.

use crate::{
    document::{Located, TableReader, boolean, text},
    problem::ProblemCollector,
    value,
    value::quoted,
};
use lvs_model::{DurationText, NodeName, Preference, Rebalance};
use std::{
    collections::BTreeSet,
    fmt::{self, Write},
    time::Duration,
};

/// Long enough that a director in a restart loop does not get the group each time.
const DEFAULT_PREEMPT_DELAY: Duration = Duration::from_secs(60);
/// A director needs 5 s after starting to establish its fitness.
const MIN_DELAY: Duration = Duration::from_secs(5);
const MAX_DELAY: Duration = Duration::from_hours(24);
/// Keys that `[vip.vrrp]` has its own equivalents for.
const LEASE_ONLY_KEYS: [&str; 3] = ["prefer", "preempt", "preempt_delay"];

pub(super) fn read(
    table: &mut TableReader<'_>,
    by_vrrp: bool,
    problems: &mut ProblemCollector<'_>,
) -> Preference {
    if by_vrrp {
        for key in LEASE_ONLY_KEYS {
            if let Some(at) = table.unread(key) {
                let why =
                    format!("`{key}` is for leased groups: with [vip.vrrp], use `priorities`");
                problems.add(at, why);
            }
        }
        return read_only(table, problems);
    }
    let prefer = directors("prefer", table, problems);
    let only = directors("only", table, problems);
    let preempt = table.optional("preempt", boolean, problems);
    let delay =
        table.optional("preempt_delay", text(value::duration(MIN_DELAY..=MAX_DELAY)), problems);
    let preempts = preempt.as_ref().is_some_and(|preempt| preempt.value);
    if let Some(preempt) = preempt.filter(|_| preempts && !table.has("prefer")) {
        problems.add(preempt.at, "`preempt` needs `prefer`: list the preferred directors");
    }
    let is_invalid = preempt.is_none() && table.has("preempt");
    if let Some(delay) = delay.as_ref().filter(|_| !preempts && !is_invalid) {
        problems.add(delay.at, "`preempt_delay` needs `preempt = true`");
    }
    let only: BTreeSet<NodeName> = only.into_iter().map(|node| node.value).collect();
    for Located { value: node, at } in
        prefer.iter().filter(|node| !only.is_empty() && !only.contains(&node.value))
    {
        problems
            .add(*at, format!("`prefer`: {node} is not in `only`, so it can never hold the group"));
    }
    Preference {
        prefer: prefer.into_iter().map(|node| node.value).collect(),
        only,
        preempt_after: preempts.then(|| delay.map_or(DEFAULT_PREEMPT_DELAY, |delay| delay.value)),
    }
}

/// Reads `only`, for a group without a lease.
pub(super) fn read_only(
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Preference {
    let only = directors("only", table, problems).into_iter().map(|node| node.value).collect();
    Preference { only, ..Preference::default() }
}

pub(super) fn read_rebalance(
    mut table: TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Rebalance {
    let after = table.optional("rebalance", text(value::duration(MIN_DELAY..=MAX_DELAY)), problems);
    table.finish(problems);
    Rebalance { after: after.map(|after| after.value) }
}

pub(super) fn write_rebalance(out: &mut String, rebalance: Rebalance) -> fmt::Result {
    let after = rebalance.after.map(|after| quoted(&DurationText(after).to_string()));
    after.iter().try_for_each(|after| writeln!(out, "[placement]\nrebalance = {after}"))
}

fn directors(
    key: &'static str,
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Vec<Located<NodeName>> {
    let Some(list) = table.list(key, text(value::node_name), problems) else { return Vec::new() };
    if list.is_empty {
        problems.add(list.at, format!("`{key}`: list at least one director, or omit it"));
    }
    let mut seen = BTreeSet::new();
    for Located { value: node, at } in &list.items {
        if !seen.insert(node) {
            problems.add(*at, format!("`{key}`: {node} is listed twice"));
        }
    }
    list.items
}

pub(super) fn write(out: &mut String, preference: &Preference) -> fmt::Result {
    let Preference { prefer, only, preempt_after } = preference;
    if !prefer.is_empty() {
        writeln!(out, "prefer = [{}]", join_quoted(prefer.iter()))?;
    }
    if !only.is_empty() {
        writeln!(out, "only = [{}]", join_quoted(only.iter()))?;
    }
    if let Some(delay) = preempt_after {
        writeln!(out, "preempt = true")?;
        if *delay != DEFAULT_PREEMPT_DELAY {
            writeln!(out, "preempt_delay = {}", quoted(&DurationText(*delay).to_string()))?;
        }
    }
    Ok(())
}

fn join_quoted<'a>(names: impl Iterator<Item = &'a NodeName>) -> String {
    names.map(|node| quoted(node.as_str())).collect::<Vec<_>>().join(", ")
}
