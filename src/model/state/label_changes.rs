//! The labels that a revision changed, and how to undo that.

use super::{
    difference::{Difference, KeyChange},
    warning::join_abbreviated,
};
use crate::{LabelName, Labels, Level, NodeName, describe_labels};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The first level whose history has the changes of labels.
pub(super) const LABEL_HISTORY_LEVEL: Level = Level(4);

/// The changed labels of each node.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LabelChanges(BTreeMap<NodeName, Relabelled>);

/// One node's labels before and after, without those that stayed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Relabelled {
    from: Labels,
    to: Labels,
}

impl Relabelled {
    fn names(&self) -> BTreeSet<&LabelName> {
        self.from.keys().chain(self.to.keys()).collect()
    }
}

impl LabelChanges {
    pub fn between(old: &BTreeMap<NodeName, Labels>, new: &BTreeMap<NodeName, Labels>) -> Self {
        let none = Labels::new();
        let only_in = |one: &Labels, other: &Labels| {
            let mut labels = one.clone();
            labels.retain(|name, value| other.get(name) != Some(&*value));
            labels
        };
        let changed = old.keys().chain(new.keys()).filter_map(|node| {
            let old = old.get(node).unwrap_or(&none);
            let new = new.get(node).unwrap_or(&none);
            let change = || Relabelled { from: only_in(old, new), to: only_in(new, old) };
            (old != new).then(|| (node.clone(), change()))
        });
        Self(changed.collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = &NodeName> {
        self.0.keys()
    }

    /// Restores the former values in `all`. A label that has another value by now, as after the
    /// node was replaced, keeps it.
    pub(super) fn undo(&self, all: &mut BTreeMap<NodeName, Labels>) {
        for (node, change) in &self.0 {
            let labels = all.entry(node.clone()).or_default();
            for name in change.names() {
                if labels.get(name) == change.to.get(name) {
                    labels.remove(name);
                    labels.extend(change.from.get(name).map(|value| (name.clone(), value.clone())));
                }
            }
        }
    }

    /// One line of a plan for each node.
    pub fn differences(&self) -> impl Iterator<Item = Difference> {
        self.0.iter().map(|(node, change)| {
            let key = |name: &LabelName| {
                let quoted = |labels: &Labels| labels.get(name).map(|value| format!("\"{value}\""));
                KeyChange {
                    key: format!("label.{name}"),
                    from: quoted(&change.from),
                    to: quoted(&change.to),
                }
            };
            Difference::Change {
                what: format!("node {node}"),
                from: describe_labels(&change.from),
                to: describe_labels(&change.to),
                keys: change.names().into_iter().map(key).collect(),
            }
        })
    }

    /// For example `labels of r1, r2`.
    pub(super) fn summary(&self) -> String {
        format!("labels of {}", join_abbreviated(&self.nodes().collect::<Vec<_>>()))
    }

    /// The length of all names and values.
    pub(super) fn bytes(&self) -> usize {
        let labels = self.0.values().flat_map(|change| change.from.iter().chain(&change.to));
        labels.map(|(name, value)| name.as_str().len() + value.as_str().len()).sum()
    }
}
