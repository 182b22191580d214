//! The reference of configuration keys.

use super::blocks::{names, paragraph, table};
use crate::formats::COLUMNS;
use lvs_config::schema::{Key, Section, check_types};
use std::collections::BTreeSet;

pub fn sections(sections: &[Section]) -> String {
    sections.iter().map(section).collect()
}

fn section(Section { heading, about, keys }: &Section) -> String {
    let (own, shared): (Vec<&Key>, Vec<&Key>) = keys.iter().partition(|key| key.shared.is_none());
    let row = |key: &&Key| {
        let default = key.default_text().unwrap_or_else(|| "none".to_owned());
        [names([key.name]), default, key.about.to_owned()]
    };
    let mut text =
        format!("### {heading}\n{}{}", paragraph(about), table(COLUMNS, own.iter().map(row)));
    // The description of a table without keys of its own says whose keys it takes.
    if let Some(note) = shared.first().and_then(|key| key.shared).filter(|_| !own.is_empty()) {
        let shared: BTreeSet<&str> = shared.iter().map(|key| key.name).collect();
        text += &paragraph(&format!("It also takes these keys, {note}: {}.", names(shared)));
    }
    text
}

pub fn types() -> String {
    let item = |same: &[(&str, &str)]| {
        format!("- {}: {}.\n", names(same.iter().map(|(name, _)| *name)), same[0].1)
    };
    let items: String = check_types().chunk_by(|a, b| a.1 == b.1).map(item).collect();
    paragraph("A check of each type passes if:") + &items
}
