//! TOML tables that remember which input line each key came from.

use crate::ledger::{At, Found, Ledger};
use lvs_base::text::characters::{escape, is_unsafe};
use lvs_model::DurationText;
use std::{
    collections::BTreeMap,
    fmt::{self, Write},
    net::IpAddr,
    time::Duration,
};
use toml_writer::{ToTomlValue, TomlKeyBuilder, TomlStringBuilder};

/// Keys whose table would mean something else without them.
const ESSENTIAL_KEYS: [&str; 14] = [
    "name",
    "address",
    "addresses",
    "vip",
    "pool",
    "port",
    "mark",
    "protocol",
    "forward",
    "type",
    "command",
    "user",
    "to",
    "via",
];

const NOT_UNICODE: &str = "the value is not UTF-8: convert the file with iconv and import it again";

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum OutputValue {
    Text(String),
    Number(i64),
    Flag(bool),
    List(Vec<OutputValue>),
    Inline(Vec<(String, OutputValue)>),
}

macro_rules! value_from {
    ($($type:ty),+ => |$from:ident| $value:expr) => {
        $(impl From<$type> for OutputValue {
            fn from($from: $type) -> Self {
                $value
            }
        })+
    };
}

value_from!(&str, &String, IpAddr => |text| OutputValue::Text(text.to_string()));
value_from!(String => |text| OutputValue::Text(text));
value_from!(i64 => |number| OutputValue::Number(number));
value_from!(u8, u16, u32, i32 => |number| OutputValue::Number(number.into()));
value_from!(bool => |flag| OutputValue::Flag(flag));
value_from!(Duration => |time| OutputValue::Text(DurationText(time).to_string()));

impl<T: Into<OutputValue>> From<Vec<T>> for OutputValue {
    fn from(items: Vec<T>) -> Self {
        OutputValue::List(items.into_iter().map(Into::into).collect())
    }
}

/// Renders TOML, always on one line.
impl fmt::Display for OutputValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OutputValue::Text(text) => f.write_str(&quoted(text)),
            OutputValue::Number(number) => write!(f, "{number}"),
            OutputValue::Flag(flag) => write!(f, "{flag}"),
            OutputValue::List(items) => {
                let items: Vec<String> = items.iter().map(ToString::to_string).collect();
                write!(f, "[{}]", items.join(", "))
            }
            OutputValue::Inline(keys) => {
                let pair =
                    |(name, value): &(String, OutputValue)| format!("{} = {value}", bare(name));
                write!(f, "{{ {} }}", keys.iter().map(pair).collect::<Vec<_>>().join(", "))
            }
        }
    }
}

/// Quotes on one line. TOML would allow bidirectional overrides and C1 controls as they are.
fn quoted(text: &str) -> String {
    let forms = TomlStringBuilder::new(text);
    let prefers_literal = text.contains(['"', '\\']) && !text.contains(is_unsafe);
    let form = forms.as_literal().filter(|_| prefers_literal).unwrap_or_else(|| forms.as_basic());
    escape(&form.to_toml_value(), is_unsafe).into_owned()
}

/// Quotes a key only if TOML requires it.
pub(crate) fn bare(name: &str) -> String {
    if TomlKeyBuilder::new(name).as_unquoted().is_some() { name.to_owned() } else { quoted(name) }
}

#[derive(Clone, Debug)]
pub(crate) struct OutputKey {
    pub name: String,
    pub value: OutputValue,
    pub at: At,
    comment: Option<&'static str>,
    /// The origins of a list's items, if they are written one per line.
    items: Vec<At>,
    /// Set by [`OutputTable::render`].
    output_line: usize,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct OutputTable {
    pub at: At,
    /// With its brackets. Empty for the root.
    header: String,
    keys: Vec<OutputKey>,
    tables: Vec<OutputTable>,
    /// It is written on one line, among the keys of its parent.
    is_inline: bool,
    /// Set by [`OutputTable::render`].
    output_line: usize,
}

/// The reasons for which lines of a rendered file are invalid, by line number.
pub(crate) type Objections = BTreeMap<usize, String>;

impl OutputTable {
    pub fn new(at: At) -> Self {
        Self { at, ..Self::default() }
    }

    pub fn keys(&self) -> &[OutputKey] {
        &self.keys
    }

    pub fn tables(&self) -> &[OutputTable] {
        &self.tables
    }

    pub fn tables_mut(&mut self) -> &mut Vec<OutputTable> {
        &mut self.tables
    }

    pub fn header(&self) -> &str {
        &self.header
    }

    pub fn is_inline(&self) -> bool {
        self.is_inline
    }

    /// Needs a table without subtables. All tables with its header must be inline, or none.
    pub fn make_inline(&mut self) {
        self.is_inline = true;
    }

    /// The line of its header in the last rendering.
    pub fn line(&self) -> usize {
        self.output_line
    }

    /// The line on which its own keys end in the last rendering.
    pub fn last_key_line(&self) -> usize {
        let Some(key) = self.keys.last() else { return self.output_line };
        key.output_line + key.items.len() + usize::from(!key.items.is_empty())
    }

    /// Records that an equal table is not written, because this one stands for it.
    pub fn stand_for(&self, twin: &OutputTable, ledger: &Ledger) {
        ledger.merge(twin.at, self.at);
        let keys =
            self.keys.iter().zip(&twin.keys).filter(|(_, key)| key.at != twin.at.first_line());
        keys.for_each(|(kept, key)| ledger.merge(key.at, kept.at));
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.tables.is_empty()
    }

    pub fn key(&self, name: &str) -> Option<&OutputKey> {
        self.keys.iter().find(|key| key.name == name)
    }

    pub fn get(&self, name: &str) -> Option<&OutputValue> {
        self.key(name).map(|key| &key.value)
    }

    pub fn text(&self, name: &str) -> Option<&str> {
        if let OutputValue::Text(text) = self.get(name)? { Some(text) } else { None }
    }

    /// Sets a key that stems from the table's own first line.
    pub fn set(&mut self, name: &str, value: impl Into<OutputValue>) -> &mut Self {
        self.set_at(name, value, self.at.first_line())
    }

    pub fn set_at(&mut self, name: &str, value: impl Into<OutputValue>, at: At) -> &mut Self {
        self.remove(name);
        let name = name.to_owned();
        let value = value.into();
        self.keys.push(OutputKey {
            name,
            value,
            at,
            comment: None,
            items: Vec::new(),
            output_line: 0,
        });
        self
    }

    /// Changes the value of an existing key, which keeps its position.
    pub fn replace(&mut self, name: &str, value: impl Into<OutputValue>) {
        if let Some(key) = self.keys.iter_mut().find(|key| key.name == name) {
            key.value = value.into();
        }
    }

    /// Sets a key if the input has a value for it.
    pub fn put(&mut self, name: &str, found: Option<Found<impl Into<OutputValue>>>) -> &mut Self {
        match found {
            Some(Found { value, at }) => self.set_at(name, value, at),
            None => self,
        }
    }

    /// Sets a list whose items are valid or invalid individually.
    pub fn set_items(&mut self, name: &str, items: Vec<Found<String>>) -> &mut Self {
        let origins: Vec<At> = items.iter().map(|item| item.at).collect();
        self.set(name, items.into_iter().map(|item| item.value).collect::<Vec<_>>());
        if let Some(key) = self.keys.last_mut() {
            match origins[..] {
                [only] => key.at = only,
                _ => key.items = origins,
            }
        }
        self
    }

    /// Comments on the key that was set last.
    pub fn comment(&mut self, text: &'static str) -> &mut Self {
        if let Some(key) = self.keys.last_mut() {
            key.comment = Some(text);
        }
        self
    }

    /// Returns true if the key was present.
    pub fn remove(&mut self, name: &str) -> bool {
        let before = self.keys.len();
        self.keys.retain(|key| key.name != name);
        self.keys.len() < before
    }

    /// Appends the keys and subtables of `other`.
    pub fn extend(&mut self, other: &OutputTable) -> &mut Self {
        self.keys.extend(other.keys.iter().cloned());
        self.tables.extend(other.tables.iter().cloned());
        self
    }

    pub fn add(&mut self, header: &str, table: OutputTable) -> &mut Self {
        self.tables.push(OutputTable { header: header.to_owned(), ..table });
        self
    }

    /// The content without origins and comments, for comparisons and inline tables.
    pub fn to_value(&self) -> OutputValue {
        let keys = self.keys.iter().map(|key| (key.name.clone(), key.value.clone()));
        let tables = self.tables.iter().map(|table| (table.header.clone(), table.to_value()));
        OutputValue::Inline(keys.chain(tables).collect())
    }

    /// Renders the root table of a file, and numbers the lines for [`Self::prune`].
    pub fn render(&mut self) -> String {
        let mut lines = Vec::new();
        self.write(0, &mut lines);
        lines.iter().fold(String::new(), |text, line| text + line + "\n")
    }

    fn write(&mut self, depth: usize, lines: &mut Vec<String>) {
        let indent = "  ".repeat(depth.saturating_sub(1));
        if !self.header.is_empty() {
            lines.extend([String::new(), format!("{indent}{}", self.header)]);
            self.output_line = lines.len();
        }
        for key in &mut self.keys {
            key.output_line = lines.len() + 1;
            let name = bare(&key.name);
            match &key.value {
                OutputValue::List(items) if !key.items.is_empty() => {
                    lines.push(format!("{indent}{name} = ["));
                    lines.extend(items.iter().map(|item| format!("{indent}  {item},")));
                    lines.push(format!("{indent}]"));
                }
                value => lines.push(format!("{indent}{name} = {value}")),
            }
            if let Some(comment) = key.comment {
                let _ = write!(lines[key.output_line - 1], "  # {comment}");
            }
        }
        let alike = self.tables.chunk_by_mut(|one, next| one.header == next.header);
        for tables in alike.filter(|tables| tables[0].is_inline) {
            let header = tables[0].header.clone();
            let name = header.trim_end_matches(']').rsplit('.').next().unwrap_or_default();
            if header.starts_with("[[") {
                lines.push(format!("{indent}{name} = ["));
                for table in tables {
                    table.write_inline(&format!("{indent}  "), ",", lines);
                }
                lines.push(format!("{indent}]"));
            } else {
                tables[0].write_inline(&format!("{indent}{name} = "), "", lines);
            }
        }
        for table in self.tables.iter_mut().filter(|table| !table.is_inline) {
            table.write(depth + 1, lines);
        }
    }

    fn write_inline(&mut self, before: &str, after: &str, lines: &mut Vec<String>) {
        lines.push(format!("{before}{}{after}", self.to_value()));
        self.output_line = lines.len();
        self.keys.iter_mut().for_each(|key| key.output_line = lines.len());
    }

    /// Returns the lines of the like tables or list items after the one on `line`.
    pub fn followers(&self, line: usize) -> Vec<usize> {
        let mut items =
            self.keys.iter().map(|key| key.output_line + 1..=key.output_line + key.items.len());
        if let Some(lines) = items.find(|lines| lines.contains(&line)) {
            return (line + 1..=*lines.end()).collect();
        }
        let started = self.tables.partition_point(|table| table.output_line <= line);
        let (before, after) = self.tables.split_at(started);
        match before.last() {
            Some(table) if table.output_line == line => {
                let alike = after.iter().filter(|other| other.header == table.header);
                alike.map(|other| other.output_line).collect()
            }
            Some(table) => table.followers(line),
            None => Vec::new(),
        }
    }

    /// Removes the items, keys and subtables on the given lines, and reports their origins as
    /// unsupported. Returns false if the table itself must go.
    pub fn prune(&mut self, objections: &Objections, ledger: &Ledger) -> bool {
        let mut fatal = objections.get(&self.output_line);
        self.keys.retain_mut(|key| {
            let Some(reason) = key.prune(objections, ledger) else { return true };
            if ESSENTIAL_KEYS.contains(&key.name.as_str()) {
                fatal = Some(reason);
            } else {
                ledger.refuse(key.at, reason);
            }
            false
        });
        if let Some(reason) = fatal {
            ledger.refuse(self.at, format!("{} is left out: {reason}", self.header));
            return false;
        }
        self.tables.retain_mut(|table| table.prune(objections, ledger));
        true
    }
}

impl OutputKey {
    /// Its line in the last rendering.
    pub fn line(&self) -> usize {
        self.output_line
    }

    /// Its origin and those of its items, each with its line in the last rendering.
    pub fn origins(&self) -> impl Iterator<Item = (At, usize)> {
        std::iter::once(self.at).chain(self.items.iter().copied()).zip(self.output_line..)
    }

    /// Removes invalid items. Returns the reason if the whole key is invalid.
    fn prune<'o>(&mut self, objections: &'o Objections, ledger: &Ledger) -> Option<&'o String> {
        let mut emptied_by = None;
        if let OutputValue::List(items) = &mut self.value {
            for index in (0..self.items.len()).rev() {
                let Some(reason) = objections.get(&(self.output_line + 1 + index)) else {
                    continue;
                };
                items.remove(index);
                ledger.refuse(self.items.remove(index), reason);
                emptied_by = items.is_empty().then_some(reason);
            }
        }
        objections.get(&self.output_line).or(emptied_by)
    }
}

/// Objects to lines with characters that decoding replaced, since the original bytes are lost.
pub(crate) fn undecodable(text: &str) -> Objections {
    let lines = (1..).zip(text.lines());
    let damaged = lines.filter(|(_, line)| line.contains(char::REPLACEMENT_CHARACTER));
    damaged.map(|(number, _)| (number, NOT_UNICODE.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn any_text_stays_one_string_on_one_line(text in any::<String>(), key in "\\PC{0,8}") {
            let mut table = OutputTable::default();
            let rendered = table.set(&key, text.as_str()).render();
            prop_assert_eq!(rendered.lines().count(), 1);
            let parsed: toml::Table = rendered.parse().unwrap();
            prop_assert_eq!(parsed[&key].as_str(), Some(text.as_str()));
        }
    }
}
