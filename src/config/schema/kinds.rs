//! The building blocks of the schemas: one for each way in which the parser reads a value.

use serde_json::{Value, json};
use std::{fmt::Display, ops::RangeInclusive};

pub(super) const U32_MAX: i64 = u32::MAX as i64;

/// The table that the schema defines as `name`.
pub(super) fn table_ref(name: &str) -> Value {
    // Draft 7 ignores a description that is next to `$ref`.
    json!({ "allOf": [{ "$ref": format!("#/definitions/{name}") }] })
}

/// An array of the table `name`.
pub(super) fn tables(name: &str) -> Value {
    json!({ "type": "array", "items": table_ref(name) })
}

/// A table whose keys the user chooses.
pub(super) fn map(values: Value) -> Value {
    let mut map = json!({ "type": "object" });
    map["additionalProperties"] = values;
    map
}

pub(super) fn any_of(kinds: impl IntoIterator<Item = Value>) -> Value {
    json!({ "anyOf": kinds.into_iter().collect::<Vec<_>>() })
}

/// A list, for which a single value may stand.
pub(super) fn list(item: Value) -> Value {
    any_of([json!({ "type": "array", "items": item }), item])
}

pub(super) fn or_false(kind: Value) -> Value {
    any_of([kind, json!({ "const": false })])
}

/// A string, for which a number may stand.
pub(super) fn text() -> Value {
    json!({ "type": ["string", "number"] })
}

pub(super) fn matching(pattern: &str) -> Value {
    json!({ "type": "string", "pattern": format!("^\\s*({pattern})\\s*$") })
}

pub(super) fn name() -> Value {
    any_of([matching("[A-Za-z0-9][A-Za-z0-9._-]{0,62}"), json!({ "type": "number" })])
}

pub(super) fn duration() -> Value {
    any_of([matching("0|([0-9.]+\\s*[A-Za-z]+\\s*)+"), json!({ "const": 0 })])
}

/// A whole number, quoted or not.
pub(super) fn integer(range: RangeInclusive<i64>) -> Value {
    let number = json!({ "type": "integer", "minimum": range.start(), "maximum": range.end() });
    any_of([number, matching("[+-]?[0-9][0-9A-Fa-fox_]*")])
}

pub(super) fn port() -> Value {
    integer(1..=65535)
}

pub(super) fn switch() -> Value {
    let words = any_case(["true", "false", "yes", "no", "on", "off", "0", "1"]);
    any_of([
        json!({ "type": "boolean" }),
        words,
        json!({ "type": "integer", "minimum": 0, "maximum": 1 }),
    ])
}

/// One of `words` in any case. Editors offer them for completion.
pub(super) fn keyword<W: Display>(words: impl IntoIterator<Item = W>) -> Value {
    let words: Vec<String> = words.into_iter().map(|word| word.to_string()).collect();
    any_of([json!({ "enum": words }), any_case(words.iter().map(String::as_str))])
}

/// Like [`keyword`], for aliases that editors should not offer. The patterns of JSON Schema have no
/// flag to ignore case.
pub(super) fn any_case<'w>(words: impl IntoIterator<Item = &'w str>) -> Value {
    let character = |c: char| match c {
        'a'..='z' | 'A'..='Z' => format!("[{}{}]", c.to_ascii_lowercase(), c.to_ascii_uppercase()),
        '.' => "\\.".to_owned(),
        other => other.to_string(),
    };
    let words = words.into_iter().map(|word| word.chars().map(character).collect::<String>());
    matching(&words.collect::<Vec<_>>().join("|"))
}
