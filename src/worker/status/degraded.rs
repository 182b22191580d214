//! Lists the directors that are degraded for a VIP group.

use super::StatusInput;
use lvs_api::status::DegradedDirector;
use lvs_model::{Degraded, VipGroup};

/// The reachable directors that report reduced fitness for the group.
pub(super) fn directors(input: &StatusInput<'_>, group: &VipGroup) -> Vec<DegradedDirector> {
    let degraded = input.state.directors().filter_map(|node| {
        let peer = input.view.nodes.get(&node.name).filter(|peer| peer.live)?;
        let Degraded { fitness, reason: why } = peer.degraded.get(&group.name)?;
        Some(DegradedDirector { node: node.name.clone(), fitness: fitness.0, why: why.clone() })
    });
    degraded.collect()
}
