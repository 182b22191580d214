//! Renders keys as a JSON Schema.

use super::key::Key;
use lvs_model::manual::without_links;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// The schema of a file with these top-level keys.
pub(super) fn document(title: &str, keys: &[Key]) -> Value {
    let mut root = object(keys);
    let mut definitions = Map::new();
    define(keys, &mut definitions);
    // The newest draft that all common TOML editors support.
    root["$schema"] = "http://json-schema.org/draft-07/schema#".into();
    root["title"] = title.into();
    root["definitions"] = definitions.into();
    root
}

fn define(keys: &[Key], definitions: &mut Map<String, Value>) {
    for table in keys.iter().filter_map(|key| key.table.as_ref()) {
        definitions.insert(table.definition.to_owned(), object(&table.keys));
        define(&table.keys, definitions);
    }
}

/// A table with fixed keys.
pub(super) fn object(keys: &[Key]) -> Value {
    let mut meanings: BTreeMap<&str, Vec<&Key>> = BTreeMap::new();
    for key in keys {
        meanings.entry(key.name).or_default().push(key);
    }
    let properties: Value = meanings.iter().map(|(name, keys)| (*name, property(keys))).collect();
    let required: Value = keys.iter().filter(|key| key.is_required).map(|key| key.name).collect();
    json!({
        "type": "object",
        "properties": properties,
        "required": required,
        "additionalProperties": false,
    })
}

/// Merges the meanings of one key, such as `path` in `http` and `file` checks.
fn property(meanings: &[&Key]) -> Value {
    let first = meanings[0];
    let mut property = first.kind.clone();
    let paragraphs: Vec<String> = meanings.iter().copied().map(description).collect();
    property["description"] = paragraphs.join("\n\n").into();
    if let Some(default) = &first.default
        && meanings.iter().all(|key| key.default == first.default)
    {
        property["default"] = default.clone();
    }
    property
}

/// Includes the default, because editors show only the description.
fn description(key: &Key) -> String {
    let group = key.group.map_or_default(|group| format!("{group}: "));
    let default = key.default_text().map(|text| match text.strip_prefix("required") {
        Some(when) => format!(" Required{when}."),
        None => format!(" Default: {text}."),
    });
    without_links(&format!("{group}{}{}", key.about, default.unwrap_or_default()))
}
