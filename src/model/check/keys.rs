//! A check's parameters in cluster file syntax. Exports, display and the check fingerprint all use
//! this one form, so no key can be missing from the fingerprint.

use std::fmt::{self, Write};

/// A check's keys other than `type`, in output order. Keys with default values are omitted.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CheckKeys(Vec<(&'static str, String)>);

impl CheckKeys {
    /// Adds a value that is already in TOML syntax.
    pub fn literal(&mut self, key: &'static str, value: impl fmt::Display) {
        self.0.push((key, value.to_string()));
    }

    /// Adds a string.
    pub fn text(&mut self, key: &'static str, text: &str) {
        self.literal(key, quoted(text));
    }

    /// Adds a string, if present.
    pub fn optional(&mut self, key: &'static str, text: Option<&str>) {
        if let Some(text) = text {
            self.text(key, text);
        }
    }

    /// Adds `key = true` if `value` is set.
    pub fn flag(&mut self, key: &'static str, value: bool) {
        if value {
            self.literal(key, true);
        }
    }

    /// Adds a list of values in TOML syntax, unless it is empty.
    pub fn list(&mut self, key: &'static str, values: impl IntoIterator<Item = String>) {
        let values: Vec<String> = values.into_iter().collect();
        if !values.is_empty() {
            self.literal(key, format_args!("[{}]", values.join(", ")));
        }
    }

    /// Keys with their values in TOML syntax.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.0.iter().map(|(key, value)| (*key, value.as_str()))
    }

    /// Renders an inline table: `{ path = "/up", status = [200] }`.
    pub fn as_table(&self) -> String {
        let keys: Vec<String> =
            self.iter().map(|(key, value)| format!("{key} = {value}")).collect();
        if keys.is_empty() { "{}".to_owned() } else { format!("{{ {} }}", keys.join(", ")) }
    }
}

/// Renders ` path "/up" status [200]`.
impl fmt::Display for CheckKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.iter().try_for_each(|(key, value)| write!(f, " {key} {value}"))
    }
}

/// Quotes `text` as a canonical single-line TOML basic string.
pub fn quoted(text: &str) -> String {
    let mut quoted = String::with_capacity(text.len() + 2);
    quoted.push('"');
    for c in text.chars() {
        match c {
            '"' => quoted.push_str("\\\""),
            '\\' => quoted.push_str("\\\\"),
            '\n' => quoted.push_str("\\n"),
            '\r' => quoted.push_str("\\r"),
            '\t' => quoted.push_str("\\t"),
            c if c.is_control() => {
                write!(quoted, "\\u{:04X}", u32::from(c)).expect("writing to a String cannot fail")
            }
            c => quoted.push(c),
        }
    }
    quoted.push('"');
    quoted
}
