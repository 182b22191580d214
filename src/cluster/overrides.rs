//! Describes the drains, weights and maintenance in a state, to tell what a recovery loses.

use lvs_model::{Halt, state::ClusterState};
use std::collections::BTreeSet;

/// One phrase for each, such as `the drain of http/r1`.
pub(crate) fn overrides(state: &ClusterState) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for (target, of) in state.maintenance.iter() {
        all.extend(of.halt.map(|halt| match halt.value {
            Halt::Drained => format!("the drain of {target}"),
            Halt::Disabled => format!("the disabling of {target}"),
        }));
        all.extend(of.weight.map(|weight| format!("the weight {} of {target}", weight.value.0)));
    }
    all.extend(state.nodes_in_maintenance.keys().map(|node| format!("the maintenance of {node}")));
    all
}

/// The overrides that `state` has set or ended, and `other` has not.
pub(crate) fn overrides_lacking_in(state: &ClusterState, other: &ClusterState) -> Vec<String> {
    lacking(&overrides(state), &overrides(other))
}

/// Like [`overrides_lacking_in`], with the other settings that have no history.
pub fn settings_lacking_in(state: &ClusterState, other: &ClusterState) -> Vec<String> {
    let settings = |state: &ClusterState| {
        let mut all = overrides(state);
        all.extend(state.security.tokens.keys().map(|id| format!("the token {id}")));
        all.extend(state.security.identities.keys().map(|name| format!("the identity {name}")));
        all
    };
    let mut lost = lacking(&settings(state), &settings(other));
    if state.timing != other.timing {
        lost.push(format!("the timing profile {}", state.timing));
    }
    lost
}

fn lacking(ours: &BTreeSet<String>, theirs: &BTreeSet<String>) -> Vec<String> {
    let ended = theirs.difference(ours).map(|ended| format!("the end of {ended}"));
    ours.difference(theirs).cloned().chain(ended).collect()
}
