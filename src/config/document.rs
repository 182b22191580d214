//! Reads TOML tables key by key, with positions, and collects all errors. serde would stop at the
//! first wrong type or unknown key.

mod decode;
mod source;
mod syntax;

use super::{credentials::may_have_credential, keepalived, problem::ProblemCollector};
pub use decode::closest;
use decode::expected;
pub(super) use decode::{Decoded, boolean, clip, integer, parsed, text, with_suspect};
pub(super) use source::{Part, PartParser, sections};
use std::collections::{BTreeMap, BTreeSet};
pub use syntax::decode_file;
pub(super) use syntax::other_format;
use toml::{
    Spanned,
    de::{DeTable, DeValue},
};

/// Maximum items in a list of values. Each may be an address range.
const MAX_ITEMS: usize = 1024;
/// Estimates of the memory for a decoded table, and for a decoded value without its text.
const TABLE_BYTES: usize = 256;
const VALUE_BYTES: usize = 96;

/// A value with its byte offset in the file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Located<T> {
    pub(super) value: T,
    pub(super) at: usize,
}

impl<T> Located<Vec<T>> {
    /// Splits a list into values that share its position.
    pub(super) fn each(self) -> impl Iterator<Item = Located<T>> {
        let at = self.at;
        self.value.into_iter().map(move |value| Located { value, at })
    }
}

/// The valid items of a list, with their positions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct List<T> {
    pub(super) items: Vec<Located<T>>,
    pub(super) at: usize,
    /// The list was written empty, as opposed to having only invalid items.
    pub(super) is_empty: bool,
}

/// A parsed value and the part of the file that it comes from.
#[derive(Clone, Copy)]
struct ValueNode<'t> {
    value: &'t DeValue<'t>,
    at: usize,
    part: &'t Part,
}

impl<'t> ValueNode<'t> {
    fn new(value: &'t Spanned<DeValue<'t>>, part: &'t Part) -> Self {
        Self { value: value.get_ref(), at: part.in_file(value.span().start), part }
    }
}

/// The keys and values of a parsed table.
#[derive(Clone, Copy)]
struct Entries<'t>(&'t DeTable<'t>, &'t Part);

impl<'t> Entries<'t> {
    fn get(self, key: &str) -> Option<ValueNode<'t>> {
        self.0.get(key).map(|value| ValueNode::new(value, self.1))
    }

    fn iter(self) -> impl Iterator<Item = (Located<&'t str>, ValueNode<'t>)> {
        let Self(table, part) = self;
        table.iter().map(|(key, value)| {
            (
                Located { value: &**key.get_ref(), at: part.in_file(key.span().start) },
                ValueNode::new(value, part),
            )
        })
    }
}

/// A table being read. It records the requested keys, so that [`TableReader::finish`] can report
/// the rest as unknown.
#[derive(Clone)]
pub(super) struct TableReader<'t> {
    entries: Entries<'t>,
    /// Supply the keys that this table lacks.
    inherited: Vec<TableReader<'t>>,
    /// Keys that count as absent.
    hidden: Vec<&'t str>,
    /// Other tables complete this one, so no key is required.
    is_partial: bool,
    /// The table's offset, where missing keys are reported.
    pub(super) at: usize,
    /// The table's name in messages, such as `[[service]]`.
    pub(super) title: &'static str,
    known: Vec<&'static str>,
    /// A hint for a key that belongs in another file.
    other_file_hint: fn(&str) -> Option<&'static str>,
}

/// The top level of one kind of file.
#[derive(Clone, Copy)]
pub(super) struct FileKind {
    /// Its name in messages.
    pub title: &'static str,
    pub other_file_hint: fn(&str) -> Option<&'static str>,
}

impl<'t> TableReader<'t> {
    pub(super) fn root(document: &'t DeTable<'t>, part: &'t Part, kind: FileKind) -> Self {
        Self {
            entries: Entries(document, part),
            inherited: Vec::new(),
            hidden: Vec::new(),
            is_partial: false,
            at: 0,
            title: kind.title,
            other_file_hint: kind.other_file_hint,
            known: Vec::new(),
        }
    }

    /// Makes this table inherit missing keys from `inherited`.
    pub(super) fn inheriting(mut self, inherited: &Self) -> Self {
        self.inherited.push(inherited.clone());
        self
    }

    /// Makes all keys optional.
    pub(super) fn partial(self) -> Self {
        Self { is_partial: true, ..self }
    }

    pub(super) fn is_partial(&self) -> bool {
        self.is_partial
    }

    /// Treats `key` as absent from now on.
    pub(super) fn hide(&mut self, key: &'t str) {
        self.hidden.push(key);
    }

    /// Hides `key`, and reports it with `remedy` if it is present.
    pub(super) fn refuse(
        &mut self,
        key: &'t str,
        remedy: &str,
        problems: &mut ProblemCollector<'_>,
    ) {
        if let Some(node) = self.node(key) {
            problems.add(node.at, format!("{} cannot have `{key}`: {remedy}", self.title));
        }
        self.hide(key);
    }

    /// Accepts the keys that were read from `other`.
    pub(super) fn accept_keys_of(&mut self, other: &Self) {
        self.known.extend(&other.known);
    }

    /// The table's own keys and values, including hidden ones.
    pub(super) fn own(
        &self,
    ) -> impl Iterator<Item = (Located<&'t str>, &'t DeValue<'t>)> + use<'t> {
        self.entries.iter().map(|(key, node)| (key, node.value))
    }

    /// The value of `key`, which does not count as read.
    pub(super) fn peek(&self, key: &str) -> Option<&'t DeValue<'t>> {
        self.node(key).map(|node| node.value)
    }

    fn is_hidden(&self, key: &str) -> bool {
        self.hidden.contains(&key)
    }

    fn node(&self, key: &str) -> Option<ValueNode<'t>> {
        if self.is_hidden(key) {
            return None;
        }
        self.entries.get(key).or_else(|| self.inherited.iter().find_map(|table| table.node(key)))
    }

    fn value(&mut self, key: &'static str) -> Option<ValueNode<'t>> {
        self.known.push(key);
        self.node(key)
    }

    /// The value of `key`, if it is present and valid.
    pub(super) fn optional<T>(
        &mut self,
        key: &'static str,
        decode: impl Fn(&DeValue<'_>) -> Decoded<T>,
        problems: &mut ProblemCollector<'_>,
    ) -> Option<Located<T>> {
        self.value(key).and_then(|value| decode_at(key, value, &decode, problems))
    }

    /// Like [`TableReader::optional`], but reports a missing key.
    pub(super) fn required<T>(
        &mut self,
        key: &'static str,
        decode: impl Fn(&DeValue<'_>) -> Decoded<T>,
        problems: &mut ProblemCollector<'_>,
    ) -> Option<Located<T>> {
        self.require(key, problems);
        self.optional(key, decode, problems)
    }

    /// The value of `key`, or `default` if it is absent; `None` if it is invalid.
    pub(super) fn with_default<T>(
        &mut self,
        key: &'static str,
        decode: impl Fn(&DeValue<'_>) -> Decoded<T>,
        default: T,
        problems: &mut ProblemCollector<'_>,
    ) -> Option<T> {
        if self.has(key) {
            return self.optional(key, decode, problems).map(|found| found.value);
        }
        self.known.push(key);
        Some(default)
    }

    /// The items of the array `key`, decoded individually. A single value counts as a list of one.
    pub(super) fn list<T>(
        &mut self,
        key: &'static str,
        decode: impl Fn(&DeValue<'_>) -> Decoded<T>,
        problems: &mut ProblemCollector<'_>,
    ) -> Option<List<T>> {
        let node @ ValueNode { value, at, part } = self.value(key)?;
        let fault = match value {
            DeValue::Array(items) if items.len() > MAX_ITEMS => {
                format!("the list has {} entries: {MAX_ITEMS} at most", items.len())
            }
            DeValue::Array(items) => {
                let read = items
                    .iter()
                    .filter_map(|item| {
                        decode_at(key, ValueNode::new(item, part), &decode, problems)
                    })
                    .collect();
                return Some(List { items: read, at, is_empty: items.is_empty() });
            }
            DeValue::String(text) if looks_like_several(text, &decode) => {
                "write a list with each value quoted separately, like [\"a\", \"b\"]".to_owned()
            }
            _ => {
                return Some(List {
                    items: vec![decode_at(key, node, &decode, problems)?],
                    at,
                    is_empty: false,
                });
            }
        };
        problems.add(at, format!("`{key}`: {fault}"));
        None
    }

    /// Like [`TableReader::list`], but reports a missing key.
    pub(super) fn required_list<T>(
        &mut self,
        key: &'static str,
        decode: impl Fn(&DeValue<'_>) -> Decoded<T>,
        problems: &mut ProblemCollector<'_>,
    ) -> Option<List<T>> {
        self.require(key, problems);
        self.list(key, decode, problems)
    }

    /// The subtable `key`, if present.
    pub(super) fn table(
        &mut self,
        key: &'static str,
        title: &'static str,
        problems: &mut ProblemCollector<'_>,
    ) -> Option<TableReader<'t>> {
        let value = self.value(key)?;
        if is_tables(value.value) {
            problems.add(
                value.at,
                format!("write {title} with single brackets: there can be only one"),
            );
            return None;
        }
        as_table(value, title, problems)
    }

    /// Accepts either one table `[… key]` or an array `[[… key]]`.
    pub(super) fn one_or_several(
        &mut self,
        key: &'static str,
        title: &'static str,
        problems: &mut ProblemCollector<'_>,
    ) -> Vec<TableReader<'t>> {
        match self.node(key) {
            Some(node) if is_tables(node.value) => self.tables(key, title, problems),
            _ => self.table(key, title, problems).into_iter().collect(),
        }
    }

    /// All entries of a table whose keys are user-chosen names.
    pub(super) fn each<K: Ord + Clone, T>(
        self,
        read_key: impl Fn(&str) -> Decoded<K>,
        decode: impl Fn(&DeValue<'_>) -> Decoded<T>,
        problems: &mut ProblemCollector<'_>,
    ) -> BTreeMap<K, T> {
        let entries = self.user_entries(read_key, problems).into_iter();
        let decoded = entries.map(|(named, key, value)| {
            named.zip(decode_at(key, value, &decode, problems).map(|found| found.value))
        });
        decoded.flatten().collect()
    }

    /// All subtables of a table whose keys are user-chosen names.
    pub(super) fn each_table<K: Ord + Clone>(
        self,
        read_key: impl Fn(&str) -> Decoded<K>,
        title: &'static str,
        problems: &mut ProblemCollector<'_>,
    ) -> Vec<(K, TableReader<'t>)> {
        let entries = self.user_entries(read_key, problems).into_iter();
        entries
            .filter_map(|(named, _, value)| named.zip(as_table(value, title, problems)))
            .collect()
    }

    /// The array of tables `[[… key]]`; empty if absent.
    pub(super) fn tables(
        &mut self,
        key: &'static str,
        title: &'static str,
        problems: &mut ProblemCollector<'_>,
    ) -> Vec<TableReader<'t>> {
        let Some(ValueNode { value, at, part }) = self.value(key) else { return Vec::new() };
        match value {
            DeValue::Array(items) => {
                return items
                    .iter()
                    .filter_map(|item| as_table(ValueNode::new(item, part), title, problems))
                    .collect();
            }
            DeValue::Table(entries) => {
                single_brackets(key, title, at, Entries(entries, part), problems)
            }
            other => problems.add(at, expected(&format!("tables headed {title}"), other)),
        }
        Vec::new()
    }

    /// Rejects an inline list `key` that the file continues with `[[…]]` headers in `more`.
    pub(super) fn refuse_both_forms(
        &self,
        key: &str,
        more: Option<&Part>,
        problems: &mut ProblemCollector<'_>,
    ) {
        if let (Some(ValueNode { value: DeValue::Array(_), at, .. }), Some(more)) =
            (self.entries.get(key), more)
        {
            let line = problems.line_of(at);
            problems.add(
                more.in_file(0),
                format!(
                    "`{key}` is already an inline list (line {line}): write all entries in one \
                     form"
                ),
            );
        }
    }

    /// True if `key` is present, even if it is invalid.
    pub(super) fn has(&self, key: &str) -> bool {
        self.node(key).is_some()
    }

    /// Like [`TableReader::has`], but ignores inherited keys.
    pub(super) fn has_own(&self, key: &str) -> bool {
        self.entries.0.contains_key(key) && !self.is_hidden(key)
    }

    /// The position of `key` if it is present but unread. Marks it as read.
    pub(super) fn unread(&mut self, key: &'static str) -> Option<usize> {
        let value = self.entries.get(key).filter(|_| !self.known.contains(&key))?;
        self.known.push(key);
        Some(value.at)
    }

    /// Reports every unread key as unknown.
    pub(super) fn finish(self, problems: &mut ProblemCollector<'_>) {
        self.finish_with_hints(&[], problems);
    }

    /// Like [`TableReader::finish`], with `hints` for tables that belong elsewhere.
    pub(super) fn finish_with_hints(
        self,
        hints: &[(&str, &str)],
        problems: &mut ProblemCollector<'_>,
    ) {
        let is_unknown = |key: &str| !self.known.contains(&key) && !self.is_hidden(key);
        for (Located { value: name, at }, node) in
            self.entries.iter().filter(|(key, _)| is_unknown(key.value))
        {
            if problems.has_stopped() {
                return;
            }
            let hints = if node.value.is_table() || is_tables(node.value) { hints } else { &[] };
            let hint_for = |name: &str| {
                hints.iter().find(|(key, _)| *key == name).map(|(_, hint)| (*hint).to_owned())
            };
            let near = || {
                closest(name, self.known.iter().copied())
                    .map(|near| format!("did you mean `{near}`?"))
            };
            let near_hint = || closest(name, hints.iter().map(|(key, _)| *key)).and_then(hint_for);
            let all = || format!("expected one of {}", self.accepted_keys().join(", "));
            let hint = hint_for(name)
                .or_else(|| (self.other_file_hint)(name).map(str::to_owned))
                .or_else(|| keepalived::keyword_hint(name))
                .or_else(near)
                .or_else(near_hint);
            let is_harmless = hint.as_deref().is_some_and(|hint| {
                let mut suggested_keys = hint.split('`').skip(1).step_by(2);
                !suggested_keys.any(may_have_credential)
            });
            let hint = hint.unwrap_or_else(all);
            let message = format!("{} has no key `{}`: {hint}", self.title, clip(name));
            if is_harmless {
                problems.add(at, message);
            } else {
                problems.add_unknown_key(at, message);
            }
        }
    }

    /// The keys that were read, each once.
    fn accepted_keys(&self) -> Vec<&'static str> {
        let mut seen = BTreeSet::new();
        self.known.iter().copied().filter(|key| !self.is_hidden(key) && seen.insert(*key)).collect()
    }

    /// The entries with their decoded keys. Two spellings of one key, such as `LB1` and `lb1`, are
    /// an error.
    fn user_entries<K: Ord + Clone>(
        &self,
        read: impl Fn(&str) -> Decoded<K>,
        problems: &mut ProblemCollector<'_>,
    ) -> Vec<(Option<K>, &'t str, ValueNode<'t>)> {
        let mut entries = Vec::new();
        let mut spellings = BTreeMap::new();
        for (key, value) in self.entries.iter() {
            problems.spend(key.at, VALUE_BYTES + key.value.len());
            let named =
                read(key.value).map_err(|why| with_suspect(why, key.value)).and_then(|named| {
                    match spellings.insert(named.clone(), key.value) {
                        Some(first) => Err(format!(
                            "`{}` and `{first}` are the same key: remove one",
                            key.value
                        )),
                        None => Ok(named),
                    }
                });
            entries.push((
                named.map_err(|why| problems.add(key.at, format!("{}: {why}", self.title))).ok(),
                key.value,
                value,
            ));
        }
        entries
    }

    fn require(&self, key: &'static str, problems: &mut ProblemCollector<'_>) {
        if !self.has(key) && !self.is_partial {
            problems.add(self.at, format!("{} needs `{key}`", self.title));
        }
    }
}

fn decode_at<T>(
    key: &str,
    ValueNode { value, at, .. }: ValueNode<'_>,
    decode: &impl Fn(&DeValue<'_>) -> Decoded<T>,
    problems: &mut ProblemCollector<'_>,
) -> Option<Located<T>> {
    problems.spend(at, VALUE_BYTES + value.as_str().map_or(0, str::len));
    if problems.has_stopped() {
        return None;
    }
    match decode(value) {
        Ok(value) => Some(Located { value, at }),
        Err(why) => {
            let hint = keepalived::number_hint(key).filter(|_| value.is_integer());
            problems.add(at, format!("`{}`: {}", clip(key), hint.unwrap_or(&why)));
            None
        }
    }
}

/// True if a string given for a list looks like several items, as `"-p 80"` does for `args`.
fn looks_like_several<T>(text: &str, decode: &impl Fn(&DeValue<'_>) -> Decoded<T>) -> bool {
    let words = text.split([' ', ',']).filter(|word| !word.is_empty()).take(MAX_ITEMS);
    words.clone().count() > 1
        && words.into_iter().all(|word| decode(&DeValue::String(word.into())).is_ok())
}

fn as_table<'t>(
    ValueNode { value, at, part }: ValueNode<'t>,
    title: &'static str,
    problems: &mut ProblemCollector<'_>,
) -> Option<TableReader<'t>> {
    problems.spend(at, TABLE_BYTES);
    match value {
        _ if problems.has_stopped() => None,
        DeValue::Table(entries) => {
            let kind = FileKind { title, other_file_hint: |_| None };
            Some(TableReader { at, ..TableReader::root(entries, part, kind) })
        }
        other => {
            problems.add(at, expected(&format!("a table headed {title}"), other));
            None
        }
    }
}

/// True for an array of tables.
fn is_tables(value: &DeValue<'_>) -> bool {
    matches!(value, DeValue::Array(items) if !items.is_empty() && items.iter().all(|item| item.get_ref().is_table()))
}

/// Reports `[key]` where `[[key]]` is meant, or `[key.…]` tables that come before any.
fn single_brackets(
    key: &str,
    title: &str,
    at: usize,
    entries: Entries<'_>,
    problems: &mut ProblemCollector<'_>,
) {
    if entries.0.is_empty()
        || !entries.iter().all(|(_, node)| node.value.is_table() || is_tables(node.value))
    {
        return problems
            .add(at, format!("write {title} with double brackets: there may be several"));
    }
    for (inner, node) in entries.iter() {
        let path = format!("[{key}.{}]", clip(inner.value));
        let heading = if node.value.is_table() { path } else { format!("[{path}]") };
        problems
            .add(node.at, format!("{heading} comes before any {title}: put it below its {title}"));
    }
}

/// Converts an optional, possibly invalid value: `None` if it is present but invalid.
pub(super) fn valid_or_absent<T>(part: Option<Option<T>>) -> Option<Option<T>> {
    match part {
        None => Some(None),
        Some(read) => read.map(Some),
    }
}
