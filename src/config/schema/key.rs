//! One key of a configuration file: its kind of value, its default and its description.

use super::kinds::{any_of, map, or_false, switch, table_ref, tables};
use serde_json::Value;

/// A key. Its texts are in the manual's Markdown, with links relative to docs/.
#[derive(Clone, Debug)]
pub struct Key {
    pub name: &'static str,
    pub about: &'static str,
    /// The value that means the same as leaving the key out.
    pub default: Option<Value>,
    /// A default that no single value expresses, or a remark on `default`.
    pub if_absent: Option<&'static str>,
    /// Refers to the table that describes the key, if that is another one.
    pub shared: Option<&'static str>,
    pub(super) is_required: bool,
    /// The JSON Schema of its value.
    pub(super) kind: Value,
    /// Its heading, in a table that has too many keys for one list.
    pub(super) group: Option<&'static str>,
    pub(super) table: Option<TableSchema>,
}

/// The value of a key that has keys of its own.
#[derive(Clone, Debug)]
pub(super) struct TableSchema {
    /// Its unique name among the schema's definitions.
    pub definition: &'static str,
    pub shape: Shape,
    pub keys: Vec<Key>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Shape {
    /// `[key]`
    Single,
    /// `[[key]]`
    Array,
    /// `[key.NAME]`
    Named,
}

impl Key {
    pub(super) fn new(name: &'static str, kind: Value) -> Self {
        Self {
            name,
            about: "",
            default: None,
            if_absent: None,
            shared: None,
            is_required: false,
            kind,
            group: None,
            table: None,
        }
    }

    pub(super) fn table(name: &'static str, keys: Vec<Self>) -> Self {
        Self::of_table(name, TableSchema { definition: name, shape: Shape::Single, keys })
    }

    pub(super) fn tables(name: &'static str, keys: Vec<Self>) -> Self {
        Self::of_table(name, TableSchema { definition: name, shape: Shape::Array, keys })
    }

    pub(super) fn named_tables(name: &'static str, keys: Vec<Self>) -> Self {
        Self::of_table(name, TableSchema { definition: name, shape: Shape::Named, keys })
    }

    /// Gives a new table another definition than its key's name.
    pub(super) fn defined_as(self, definition: &'static str) -> Self {
        let table = self.table.expect("only tables have a definition");
        Self::of_table(self.name, TableSchema { definition, ..table })
    }

    fn of_table(name: &'static str, table: TableSchema) -> Self {
        let kind = match table.shape {
            Shape::Single => table_ref(table.definition),
            Shape::Array => tables(table.definition),
            Shape::Named => map(table_ref(table.definition)),
        };
        Self { table: Some(table), ..Self::new(name, kind) }
    }

    /// Allows `true` and `false` in place of a table.
    pub(super) fn or_switch(self) -> Self {
        Self { kind: any_of([self.kind, switch()]), ..self }
    }

    /// Makes the schema demand the key. One that is required only sometimes uses `if_absent`.
    pub(super) fn required(self) -> Self {
        Self { is_required: true, ..self.if_absent("required") }
    }

    pub(super) fn default(self, value: impl Into<Value>) -> Self {
        Self { default: Some(value.into()), ..self }
    }

    pub(super) fn if_absent(self, text: &'static str) -> Self {
        Self { if_absent: Some(text), ..self }
    }

    pub(super) fn about(self, about: &'static str) -> Self {
        Self { about, ..self }
    }

    /// The default in words. `None` for an optional key without one.
    pub fn default_text(&self) -> Option<String> {
        match (&self.default, self.if_absent) {
            (Some(value), Some(remark)) => Some(format!("`{value}` ({remark})")),
            (Some(value), None) => Some(format!("`{value}`")),
            (None, text) => text.map(str::to_owned),
        }
    }
}

/// Reuses the keys of another table. The manual only names them, with `note`.
pub(super) fn shared(keys: Vec<Key>, note: &'static str) -> Vec<Key> {
    keys.into_iter().map(|key| Key { shared: Some(note), ..key }).collect()
}

/// Like [`shared`], for keys that default to their value in the other table.
pub(super) fn inherited(keys: Vec<Key>, default: &'static str) -> Vec<Key> {
    let keys = keys.into_iter().map(|key| Key { default: None, ..key.if_absent(default) });
    shared(keys.collect(), "which override those of the enclosing table")
}

/// Allows `false` instead of each value, which drops an inherited one.
pub(super) fn inheriting(keys: Vec<Key>) -> Vec<Key> {
    keys.into_iter().map(|key| Key { kind: or_false(key.kind), ..key }).collect()
}
