//! Removes a standby's connection counts from the directors' IPVS tables.
//!
//! A former holder keeps its entries until they time out, which takes 15 minutes for TCP. It does
//! not see those connections close, so a drain must not wait for them.

use lvs_cluster::gossip::ClusterView;
use lvs_kernel::Listing;
use lvs_model::{NodeName, VipName, state::ClusterState};
use lvs_reconcile::clear_connections;

/// Keeps only the holder's counts for each group. A group whose holder is not among these directors,
/// such as an anycast group, keeps them all.
pub(super) fn live_tables(
    state: &ClusterState,
    view: &ClusterView,
    tables: Vec<(NodeName, Listing)>,
) -> Vec<Listing> {
    let is_held = |group: &&VipName| tables.iter().any(|(node, _)| view.holds(node, group));
    let held: Vec<&VipName> = state.rules.vips.keys().filter(is_held).collect();
    let live = |(node, mut table): (NodeName, Listing)| {
        let standby = held.iter().copied().filter(|group| !view.holds(&node, group));
        clear_connections(state, &standby.cloned().collect(), &mut table);
        table
    };
    tables.into_iter().map(live).collect()
}
