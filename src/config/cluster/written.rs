//! Captures tables as they are written, for those that `export` cannot derive from resolved values.

use super::check::{self, CheckScope};
use crate::document::{Located, TableReader};
use lvs_model::{Check, Keys, check::quoted};
use std::fmt::{self, Write};
use toml::de::DeValue;

/// The keys that come first. The others follow in alphabetical order.
const LEADING: [&str; 6] = ["name", "type", "vip", "address", "port", "pool"];

/// The own keys of a table, except for its servers. `checks` were read from its key `check`.
pub(super) fn keys(
    table: &TableReader<'_>,
    scope: CheckScope<'_>,
    checks: &[Located<Option<Check>>],
) -> Keys {
    let is_inline = table.has_own("check") && !table.peek("check").is_some_and(is_names);
    let redacted = redacted(checks).filter(|_| is_inline).map(|checks| {
        let inline = |check: &Check| format!("{{ {} }}", check_lines(scope, check).join(", "));
        let checks: Vec<String> = checks.iter().map(inline).collect();
        let value = match checks.as_slice() {
            [one] => one.clone(),
            several => format!("[{}]", several.join(", ")),
        };
        lines(table, Some(&value))
    });
    Keys { text: lines(table, None), redacted }
}

/// The keys of a check's own table. `read` holds the check.
pub(super) fn check_keys(table: &TableReader<'_>, read: &[Located<Option<Check>>]) -> Keys {
    let text = |check: &Check| check_lines(CheckScope::All, check).join("\n") + "\n";
    let redacted = redacted(read).and_then(|checks| checks.first().map(text));
    Keys { text: lines(table, None), redacted }
}

/// True for a name or a list of names, as opposed to tables.
pub(super) fn is_names(value: &DeValue<'_>) -> bool {
    match value {
        DeValue::Array(items) => items.first().is_some_and(|item| item.get_ref().is_str()),
        other => other.is_str(),
    }
}

/// The checks without their credentials; `None` if they have none.
fn redacted(checks: &[Located<Option<Check>>]) -> Option<Vec<Check>> {
    let checks = checks.iter().filter_map(|check| check.value.as_ref());
    let mut redacted: Vec<Check> = checks.clone().cloned().collect();
    redacted.iter_mut().for_each(Check::redact);
    checks.ne(&redacted).then_some(redacted)
}

fn check_lines(scope: CheckScope<'_>, check: &Check) -> Vec<String> {
    let mut text = String::new();
    check::write_keys(&mut text, scope, check).expect("writing to a string cannot fail");
    text.lines().map(|line| line.trim_start().to_owned()).collect()
}

/// `check` replaces the value of that key.
fn lines(table: &TableReader<'_>, check: Option<&str>) -> String {
    let own = table.own().map(|(key, value)| (key.value, value));
    let line = |(key, value)| match check.filter(|_| key == "check") {
        Some(check) => format!("{key} = {check}\n"),
        None => pair(key, value) + "\n",
    };
    sorted(own.filter(|(key, _)| *key != "server")).into_iter().map(line).collect()
}

fn sorted<'k, V>(entries: impl Iterator<Item = (&'k str, V)>) -> Vec<(&'k str, V)> {
    let mut entries: Vec<_> = entries.collect();
    entries.sort_by_key(|(key, _)| {
        (LEADING.iter().position(|first| first == key).unwrap_or(LEADING.len()), *key)
    });
    entries
}

fn pair(key: &str, value: &DeValue<'_>) -> String {
    format!("{} = {}", key_text(key), inline(value))
}

/// A key, in quotes if TOML needs them.
pub(super) fn key_text(key: &str) -> String {
    let is_bare = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    if !key.is_empty() && key.bytes().all(is_bare) { key.to_owned() } else { quoted(key) }
}

/// Renders a value in one line, whatever its layout and quotes were.
pub(super) fn inline(value: &DeValue<'_>) -> String {
    match value {
        DeValue::String(text) => quoted(text),
        DeValue::Integer(number) => number.to_string(),
        DeValue::Float(number) => number.as_str().to_owned(),
        DeValue::Boolean(on) => on.to_string(),
        DeValue::Datetime(time) => time.to_string(),
        DeValue::Array(items) => {
            let items: Vec<String> = items.iter().map(|item| inline(item.get_ref())).collect();
            format!("[{}]", items.join(", "))
        }
        DeValue::Table(entries) if entries.is_empty() => "{}".to_owned(),
        DeValue::Table(entries) => {
            let entries = entries.iter().map(|(key, value)| (&**key.get_ref(), value.get_ref()));
            let pairs: Vec<String> =
                sorted(entries).into_iter().map(|(key, value)| pair(key, value)).collect();
            format!("{{ {} }}", pairs.join(", "))
        }
    }
}

/// Writes a top-level table.
pub(super) fn write(out: &mut String, header: &str, keys: &Keys) -> fmt::Result {
    write!(out, "{header}\n{}", keys.text)
}

/// Writes a server, indented below its service or pool.
pub(super) fn write_server(out: &mut String, header: &str, keys: &Keys) -> fmt::Result {
    writeln!(out, "\n  {header}")?;
    keys.text.lines().try_for_each(|line| writeln!(out, "  {line}"))
}
