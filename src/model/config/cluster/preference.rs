//! Parses and writes `[placement]` and the `prefer`, `only`, `preempt` and `preempt_delay` keys of
//! `[[vip]]`.

use crate::{config::{document::{At, Table, boolean, text}, problem::ProblemCollector, value::{self, quoted}}, DurationText, NodeName, Preference, Rebalance};
use std::{
    collections::BTreeSet,
    fmt::{self, Write},
    time::Duration,
};

/// Long enough that a director in a restart loop does not get the group each time.
const PREEMPT_DELAY: Duration = Duration::from_secs(60);
/// A director needs 5 s after starting to establish its fitness.
const SHORTEST: Duration = Duration::from_secs(5);
const LONGEST: Duration = Duration::from_secs(86_400);
/// Keys that `[vip.vrrp]` has its own equivalents for.
const BY_LEASE: [&str; 3] = ["prefer", "preempt", "preempt_delay"];

pub(super) fn read(table: &mut Table<'_>, by_vrrp: bool, findings: &mut ProblemCollector<'_>) -> Preference {
    if by_vrrp {
        for key in BY_LEASE {
            if let Some(at) = table.unread(key) {
                let why = format!("`{key}` is for leased groups: with [vip.vrrp], use `priorities`");
                findings.add(at, why);
            }
        }
        let only = directors("only", table, findings).into_iter().map(|node| node.value).collect();
        return Preference { only, ..Preference::default() };
    }
    let (prefer, only) = (directors("prefer", table, findings), directors("only", table, findings));
    let preempt = table.optional("preempt", boolean, findings);
    let delay = table.optional("preempt_delay", text(value::duration(SHORTEST..=LONGEST)), findings);
    let preempts = preempt.as_ref().is_some_and(|preempt| preempt.value);
    if let Some(preempt) = preempt.filter(|_| preempts && !table.has("prefer")) {
        findings.add(preempt.at, "`preempt` needs `prefer`: list the preferred directors");
    }
    let is_wrong = preempt.is_none() && table.has("preempt");
    if let Some(delay) = delay.as_ref().filter(|_| !preempts && !is_wrong) {
        findings.add(delay.at, "`preempt_delay` needs `preempt = true`");
    }
    let only: BTreeSet<NodeName> = only.into_iter().map(|node| node.value).collect();
    for At { value: node, at } in prefer.iter().filter(|node| !only.is_empty() && !only.contains(&node.value)) {
        findings.add(*at, format!("`prefer`: {node} is not in `only`, so it can never hold the group"));
    }
    Preference {
        prefer: prefer.into_iter().map(|node| node.value).collect(),
        only,
        preempt_after: preempts.then(|| delay.map_or(PREEMPT_DELAY, |delay| delay.value)),
    }
}

pub(super) fn read_rebalance(mut table: Table<'_>, findings: &mut ProblemCollector<'_>) -> Rebalance {
    let after = table.optional("rebalance", text(value::duration(SHORTEST..=LONGEST)), findings);
    table.finish(findings);
    Rebalance { after: after.map(|after| after.value) }
}

pub(super) fn write_rebalance(out: &mut String, rebalance: Rebalance) -> fmt::Result {
    let after = rebalance.after.map(|after| quoted(&DurationText(after).to_string()));
    after.iter().try_for_each(|after| writeln!(out, "[placement]\nrebalance = {after}"))
}

fn directors(key: &'static str, table: &mut Table<'_>, findings: &mut ProblemCollector<'_>) -> Vec<At<NodeName>> {
    let Some(list) = table.list(key, text(value::node_name), findings) else { return Vec::new() };
    if list.is_empty {
        findings.add(list.at, format!("`{key}`: list at least one director, or omit it"));
    }
    let mut seen = BTreeSet::new();
    for At { value: node, at } in &list.items {
        if !seen.insert(node) {
            findings.add(*at, format!("`{key}`: {node} is listed twice"));
        }
    }
    list.items
}

pub(super) fn write(out: &mut String, preference: &Preference) -> fmt::Result {
    let Preference { prefer, only, preempt_after } = preference;
    if !prefer.is_empty() {
        writeln!(out, "prefer = [{}]", listed(prefer.iter()))?;
    }
    if !only.is_empty() {
        writeln!(out, "only = [{}]", listed(only.iter()))?;
    }
    if let Some(delay) = preempt_after {
        writeln!(out, "preempt = true")?;
        if *delay != PREEMPT_DELAY {
            writeln!(out, "preempt_delay = {}", quoted(&DurationText(*delay).to_string()))?;
        }
    }
    Ok(())
}

fn listed<'a>(names: impl Iterator<Item = &'a NodeName>) -> String {
    names.map(|node| quoted(node.as_str())).collect::<Vec<_>>().join(", ")
}
