//! Collects the key inventories of reachable members.

use crate::gossip::{self, ClusterView};
use lvs_model::{
    NodeName,
    state::{ClusterState, rotation::KeyInventory},
};
use std::collections::BTreeMap;

/// The keys and CAs that each reachable member reports. A member that has not reported yet has
/// none.
pub fn key_inventory(state: &ClusterState, view: &ClusterView) -> BTreeMap<NodeName, KeyInventory> {
    let live =
        view.nodes.iter().filter(|(name, node)| node.live && state.nodes.contains_key(*name));
    live.map(|(name, node)| {
        let reported =
            node.info.as_ref().map(|info| info.key_inventory.clone()).unwrap_or_default();
        let gossip::KeyInventory { keys, authorities, issuer, signs, .. } = reported;
        (name.clone(), KeyInventory { keys, authorities, issuer, signs })
    })
    .collect()
}
