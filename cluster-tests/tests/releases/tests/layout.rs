//! Detects a field or variant that was added to a replicated type without an entry in `ADDITIONS`.

use super::message_problems;
use crate::{
    fixtures::{releases, text},
    messages::KINDS,
};
use lvs_model::{
    Level,
    levels::{layout_seen, level_of},
};
use std::sync::LazyLock;

/// Recorded bytes cannot show a variant that was appended. Only the renaming of a type or member
/// may change the list: anything else needs a line in `ADDITIONS`.
#[test]
fn level_1_has_only_the_released_fields_and_variants() {
    let release = releases().into_iter().find(|release| release.ends_with("0badd444")).unwrap();
    let recorded = text(&release.join("messages.jsonl.zst"));
    let commands: Vec<&str> =
        recorded.lines().filter(|line| line.contains(r#""kind":"command""#)).collect();
    // Otherwise the layout would depend on which test generates the samples.
    LazyLock::force(&KINDS);
    let layout = layout_seen(|| assert_eq!(message_problems(&commands.join("\n")), [""; 0]));
    let line = |(container, names): (&String, &Vec<&str>)| {
        let released: Vec<&str> = names
            .iter()
            .copied()
            .filter(|name| level_of(container, name) == Level::FIRST)
            .collect();
        format!("{container}: {}\n", released.join(" "))
    };
    assert!(layout.len() > 50, "{layout:?}");
    let released: Vec<&str> = include_str!("level-1-layout.txt").split_inclusive('\n').collect();
    for (now, released) in layout.iter().map(line).zip(&released) {
        assert_eq!(now, *released);
    }
    assert_eq!(layout.len(), released.len());
}
