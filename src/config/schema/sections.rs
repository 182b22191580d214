//! Arranges keys in the sections of a reference page.

use super::key::{Key, Shape};

/// A TOML table, or a group of a check's keys.
#[derive(Clone, Debug)]
pub struct Section {
    /// In Markdown.
    pub heading: String,
    pub about: &'static str,
    /// Its keys, without the tables that have their own section.
    pub keys: Vec<Key>,
}

/// The sections of one table and of those within it. `prefix` starts their headers.
pub(super) fn sections(
    heading: &str,
    about: &'static str,
    prefix: &str,
    keys: &[Key],
) -> Vec<Section> {
    let group_of = |key: &Key| key.group.filter(|_| key.shared.is_none());
    let has_section = |key: &Key| key.table.is_some() && key.shared.is_none();
    let mut all = Vec::new();
    for group in keys.chunk_by(|a, b| group_of(a) == group_of(b)) {
        let (heading, about) = group_of(&group[0]).map_or((heading, about), |name| (name, ""));
        let (tables, keys): (Vec<Key>, Vec<Key>) = group.iter().cloned().partition(has_section);
        if !keys.is_empty() {
            all.push(Section { heading: heading.to_owned(), about, keys });
        }
        for (key, table) in tables.iter().filter_map(|key| Some((key, key.table.as_ref()?))) {
            let path = format!("{prefix}{}", key.name);
            let (heading, prefix) = match table.shape {
                Shape::Single => (format!("`[{path}]`"), format!("{path}.")),
                Shape::Array => (format!("`[[{path}]]`"), format!("{path}.")),
                Shape::Named => (format!("`[{path}.NAME]`"), format!("{path}.NAME.")),
            };
            all.extend(sections(&heading, key.about, &prefix, &table.keys));
        }
    }
    all
}
