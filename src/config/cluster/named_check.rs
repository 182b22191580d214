//! Parses and writes `[check.NAME]`, and resolves references to such checks.

use super::{
    check::{self, CheckScope},
    names::DefinedNames,
    written,
};
use crate::{
    document::{TableReader, parsed},
    problem::ProblemCollector,
};
use lvs_model::{CheckName, Keys};
use std::{collections::BTreeMap, fmt};
use toml::de::DeValue;

/// The tables of the named checks. Each user reads them again, since a server's check can inherit
/// single keys.
pub(super) type NamedChecks<'t> = DefinedNames<TableReader<'t>>;

/// Reads the named checks of all files.
pub(super) fn read<'t>(
    roots: &mut [TableReader<'t>],
    problems: &mut ProblemCollector<'_>,
) -> (NamedChecks<'t>, BTreeMap<CheckName, Keys>) {
    let mut named = DefinedNames::new("check");
    let mut keys = BTreeMap::new();
    let name = |text: &str| text.parse::<CheckName>().map_err(|error| error.to_string());
    for root in roots {
        let has_names = |checks: &DeValue<'_>| {
            let is_named = |check: &toml::Spanned<DeValue<'_>>| check.get_ref().is_table();
            let checks = checks.as_table().filter(|checks| !checks.is_empty());
            checks.is_some_and(|checks| checks.values().all(is_named))
        };
        if root.peek("check").is_some_and(|checks| !has_names(checks)) {
            let at = root.unread("check").unwrap_or_default();
            problems.add(at, NEEDS_NAME);
            continue;
        }
        let Some(all) = root.table("check", "[check.NAME]", problems) else { continue };
        for (name, table) in all.each_table(name, "[check.NAME]", problems) {
            let read = check::read(vec![table.clone()], CheckScope::All, problems);
            keys.insert(name.clone(), written::check_keys(&table, &read));
            named.define(name.as_str(), table.at, table, problems);
        }
    }
    (named, keys)
}

const NEEDS_NAME: &str = "a shared check needs a name in its header, as in [check.web]; or did \
     you mean [service.check], below its [[service]]?";

/// True if the key `check` of `table` refers to named checks.
pub(super) fn is_referenced(table: &TableReader<'_>) -> bool {
    table.peek("check").is_some_and(written::is_names)
}

/// The tables of the checks that the key `check` contains or names.
pub(super) fn tables<'t>(
    table: &mut TableReader<'t>,
    title: &'static str,
    named: &NamedChecks<'t>,
    problems: &mut ProblemCollector<'_>,
) -> Vec<TableReader<'t>> {
    if !is_referenced(table) {
        return table.one_or_several("check", title, problems);
    }
    let names = table.list("check", parsed::<CheckName>, problems);
    let names = names.into_iter().flat_map(|list| list.items);
    names
        .filter_map(|name| {
            let remedy = || format!("add [check.{}]", written::key_text(name.value.as_str()));
            named.find(name.value.as_str(), name.at, remedy, problems).cloned()
        })
        .collect()
}

pub(super) fn write(out: &mut String, name: &CheckName, keys: &Keys) -> fmt::Result {
    written::write(out, &format!("[check.{}]", written::key_text(name.as_str())), keys)
}
