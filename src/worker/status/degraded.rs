//! Lists the directors that are degraded for a VIP group.

use super::StatusInput;
use lvs_api::status::{DegradedDirector, Status};
use lvs_base::clock::unix_ms;
use lvs_model::{Degraded, VipGroup};
use std::time::Duration;

/// The longest normal time to copy the open connections: one round of IPVS sync (33 s), and the
/// delay before the fitness rises (5 s).
const COPYING: Duration = Duration::from_secs(40);

/// The reachable directors that report reduced fitness for the group.
pub(super) fn directors(input: &StatusInput<'_>, group: &VipGroup) -> Vec<DegradedDirector> {
    let degraded = input.state.directors().filter_map(|node| {
        let peer = input.view.nodes.get(&node.name).filter(|peer| peer.live)?;
        let Degraded { fitness, reason: why } = peer.degraded.get(&group.name)?;
        let (node, why) = (node.name.clone(), why.clone());
        Some(DegradedDirector { node, fitness: fitness.0, why, starting: false })
    });
    degraded.collect()
}

/// Sets `starting` of the degraded directors, once the conditions have their start times.
pub(super) fn mark_starting(input: &StatusInput<'_>, status: &mut Status) {
    let earliest = unix_ms(input.unix_now.saturating_sub(COPYING));
    let recent = status.conditions.iter().filter(|condition| {
        condition.code == "director_less_fit" && condition.since_unix_ms >= earliest
    });
    for condition in recent {
        let groups = status.vips.iter_mut().filter(|vip| vip.name.as_str() == condition.subject);
        let directors = groups.flat_map(|vip| &mut vip.less_fit);
        for director in directors.filter(|of| condition.node.as_ref() == Some(&of.node)) {
            director.starting = director.why == Degraded::UNSYNCED;
        }
    }
}
