//! Gives the variants of enums their own names in the document.
//!
//! Client generators name an inline variant by its position, which changes when a release adds one.
//! openapi-python-client also drops it if its enum refers to a schema that is defined later.

use serde_json::{Map, Value, json};

/// Moves each variant that is an object into a schema such as `ServiceKeyMark`.
pub(super) fn name_variants(schemas: &mut Map<String, Value>) {
    let taken: Vec<String> = schemas.keys().cloned().collect();
    let mut named = Map::new();
    for (union, schema) in schemas.iter_mut() {
        for variant in schema.get_mut("oneOf").and_then(Value::as_array_mut).into_iter().flatten() {
            let name = tag(variant).map(|tag| format!("{union}{}", pascal_case(tag)));
            if let Some(name) = name.filter(|of| !taken.contains(of) && !named.contains_key(of)) {
                let reference = json!({ "$ref": format!("#/components/schemas/{name}") });
                named.insert(name, std::mem::replace(variant, reference));
            }
        }
    }
    schemas.extend(named);
}

/// Returns the value of a variant's tag field, or else the key of its only field.
fn tag(variant: &Value) -> Option<&str> {
    let fields = variant.get("properties")?.as_object()?;
    let only_key = || fields.keys().next().filter(|_| fields.len() == 1).map(String::as_str);
    fields.values().find_map(|field| field.get("const")?.as_str()).or_else(only_key)
}

fn pascal_case(tag: &str) -> String {
    let capitalise = |word: &str| {
        let mut letters = word.chars();
        letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters).collect()
    };
    tag.split(['-', '_']).map(capitalise).collect::<Vec<String>>().concat()
}
