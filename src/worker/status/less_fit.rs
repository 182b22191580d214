//! Lists the directors that are degraded for a VIP group.

use super::StatusInput;
use lvs_api::status::LessFitDirector;
use lvs_model::{LessFit, VipGroup};

/// The reachable directors that report reduced fitness for the group.
pub(super) fn directors(sources: &StatusInput<'_>, group: &VipGroup) -> Vec<LessFitDirector> {
    let less_fit = sources.state.directors().filter_map(|node| {
        let heard = sources.view.nodes.get(&node.name).filter(|heard| heard.live)?;
        let LessFit { fitness, why } = heard.less_fit.get(&group.name)?;
        Some(LessFitDirector { node: node.name.clone(), fitness: fitness.0, why: why.clone() })
    });
    less_fit.collect()
}
