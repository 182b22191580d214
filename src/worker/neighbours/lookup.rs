//! Looks up the holders of VIP groups and the owners of MAC addresses in the gossip view.

use lvs_cluster::gossip::ClusterView;
use lvs_model::{Holding, Mac, NodeName, VipName, state::ClusterState};
use std::collections::BTreeMap;

/// The holder of a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Holder<'a> {
    pub node: &'a NodeName,
    /// Distinguishes this tenure from earlier ones of the same node.
    pub tenure: u64,
}

/// The holder of each group that exactly one node claims. During a move there may be none. A routed
/// group is left out, since the routers decide which director a probe reaches.
pub fn holders<'a>(
    state: &ClusterState,
    view: &'a ClusterView,
) -> BTreeMap<&'a VipName, Holder<'a>> {
    let mut claims: BTreeMap<&VipName, Vec<Holder<'_>>> = BTreeMap::new();
    for (node, peer) in
        view.nodes.iter().filter(|(node, peer)| peer.live && state.nodes.contains_key(*node))
    {
        for (group, holding) in &peer.holding {
            if let Some(tenure) = tenure(holding).filter(|_| !state.rules.mode_of(group).uses_bgp())
            {
                claims.entry(group).or_default().push(Holder { node, tenure });
            }
        }
    }
    claims
        .into_iter()
        .filter_map(|(group, of)| <[_; 1]>::try_from(of).ok().map(|[holder]| (group, holder)))
        .collect()
}

/// A value that distinguishes this tenure from earlier ones; `None` if the group is not held.
pub fn tenure(holding: &Holding) -> Option<u64> {
    match holding {
        Holding::Held { epoch, .. } => Some(*epoch),
        Holding::Fallback { since_unix_ms } | Holding::Master { since_unix_ms, .. } => {
            Some(*since_unix_ms)
        }
        Holding::Backup { .. } | Holding::NotHeld => None,
    }
}

/// The member and interface that have a MAC address.
pub fn owner(view: &ClusterView, mac: Mac) -> Option<(&NodeName, &str)> {
    view.nodes.iter().find_map(|(node, peer)| {
        let (interface, _) = peer.neighbours.lans.iter().find(|(_, lan)| lan.mac == mac)?;
        Some((node, interface.as_str()))
    })
}
