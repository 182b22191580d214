//! Records the fields and variants that decoding visits, for the compatibility tests.

use super::{ADDITIONS, Container};
use crate::Level;
use std::{cell::RefCell, collections::BTreeMap};

/// The fields or variants of each type, in order.
pub type Layout = BTreeMap<String, Vec<&'static str>>;

thread_local! {
    static SEEN: RefCell<Option<Layout>> = const { RefCell::new(None) };
}

pub(super) fn record_layout(container: Container, names: &'static [&'static str]) {
    SEEN.with_borrow_mut(|seen| {
        let Some(seen) = seen else { return };
        let name = container
            .variant
            .map_or(container.name.to_owned(), |variant| format!("{}::{variant}", container.name));
        seen.entry(name).or_insert_with(|| names.to_vec());
    });
}

/// Returns the layout of every type that `decode` visits.
pub fn layout_seen(decode: impl FnOnce()) -> Layout {
    SEEN.set(Some(Layout::new()));
    decode();
    SEEN.take().unwrap_or_default()
}

/// The level that added a field or variant.
pub fn level_of(container: &str, name: &str) -> Level {
    ADDITIONS
        .iter()
        .find(|added| added.name == name && added.types.contains(&container))
        .map_or(Level::FIRST, |added| added.level)
}
