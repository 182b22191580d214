//! Collects the key inventories of reachable members.

use crate::gossip::{self, ClusterView};
use lvs_model::{
    NodeName,
    state::{ClusterState, rotation::KeyInventory},
};
use std::collections::{BTreeMap, BTreeSet};

/// The keys and CAs that each reachable member reports. A member that has not reported yet has
/// none.
pub fn key_inventory(state: &ClusterState, view: &ClusterView) -> BTreeMap<NodeName, KeyInventory> {
    let live =
        view.nodes.iter().filter(|(name, node)| node.live && state.nodes.contains_key(*name));
    live.map(|(name, node)| {
        let reported = node.info.as_ref().map_or_default(|info| info.key_inventory.clone());
        let gossip::KeyInventory { keys, authorities, issuer, signs, .. } = reported;
        // A CA is promoted once someone can sign with it, which only a director can.
        let signs = if state.is_director(name) { signs } else { BTreeSet::new() };
        (name.clone(), KeyInventory { keys, authorities, issuer, signs })
    })
    .collect()
}
