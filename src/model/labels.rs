//! Node labels, by which pools select their members.

use super::name::{LabelName, LabelValue};
use std::collections::BTreeMap;

/// Maximum labels of a node, a join token or a pool's selector.
pub const MAX_LABELS: usize = 32;

/// Values by name, such as `role = "web"`.
pub type Labels = BTreeMap<LabelName, LabelValue>;

/// Renders labels as `role=web,zone=a`.
pub fn describe_labels(labels: &Labels) -> String {
    labels.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(",")
}
