//! Looks up definitions by name, ignoring case.

use crate::{document::closest, problem::ProblemCollector};
use std::collections::BTreeMap;

/// The definitions of one kind.
pub(super) struct DefinedNames<T> {
    kind: &'static str,
    /// Each with its position, by its name in lower case.
    defined: BTreeMap<String, (usize, T)>,
}

impl<T> DefinedNames<T> {
    pub(super) fn new(kind: &'static str) -> Self {
        Self { kind, defined: BTreeMap::new() }
    }

    /// Adds a definition, or reports that its name is taken.
    pub(super) fn define(
        &mut self,
        name: &str,
        at: usize,
        value: T,
        problems: &mut ProblemCollector<'_>,
    ) {
        let (first, _) = self.defined.entry(name.to_ascii_lowercase()).or_insert((at, value));
        if *first != at {
            let place = problems.place_of(*first);
            problems.add(at, format!("another {} is already named `{name}` ({place})", self.kind));
        }
    }

    /// Resolves the reference at `at`, or reports it with a similar name or else `remedy`.
    pub(super) fn find(
        &self,
        name: &str,
        at: usize,
        remedy: impl FnOnce() -> String,
        problems: &mut ProblemCollector<'_>,
    ) -> Option<&T> {
        let found = self.defined.get(&name.to_ascii_lowercase());
        if found.is_none() && !problems.has_stopped() {
            let near = closest(name, self.defined.keys().map(String::as_str));
            let hint = near.map_or_else(remedy, |near| format!("did you mean `{near}`?"));
            problems.add(at, format!("no {} is named `{name}`: {hint}", self.kind));
        }
        found.map(|(_, value)| value)
    }
}
