//! Derives the directors' links from the gossip view, for the NAT return path.

use lvs_cluster::gossip::ClusterView;
use lvs_dataplane::reconcile::DirectorLink;
use lvs_model::{NodeName, Role, Roles, state::ClusterState};
use std::collections::BTreeMap;

/// The directors whose interfaces are known from gossip. Only real servers need them.
pub(super) fn director_links(
    roles: &Roles,
    state: &ClusterState,
    view: &ClusterView,
) -> BTreeMap<NodeName, DirectorLink> {
    if !roles.has(Role::RealServer) {
        return BTreeMap::new();
    }
    let link = |name: &NodeName| {
        let peer = view.nodes.get(name).filter(|peer| !peer.neighbours.lans.is_empty())?;
        let link = DirectorLink {
            lans: peer.neighbours.lans.values().cloned().collect(),
            addresses: peer.network.as_ref()?.addresses.clone(),
            holds: peer
                .holding
                .iter()
                .filter(|(_, holding)| holding.is_held())
                .map(|(group, _)| group.clone())
                .collect(),
            is_in_service: peer.live && !peer.info.as_ref().is_some_and(|facts| facts.withdrawn),
        };
        Some((name.clone(), link))
    };
    state.directors().filter_map(|node| link(&node.name)).collect()
}
