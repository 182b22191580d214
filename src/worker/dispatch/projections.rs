//! Pure functions that derive the tasks' inputs from the replicated state and the gossip view.

use lvs_cluster::gossip::{ClusterView, GossipPeers, KEYS_PER_SERVER};
use lvs_model::{
    NodeId, NodeName, PublicKey, Role, Roles, VipName, guard_addr,
    state::{ClusterState, security::PeerKeys},
};
use lvs_reconcile::{DirectorLink, VipsReady};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

/// Maximum gossip entries per VIP group: VIP readiness, holding, fitness, whether it was moved
/// away, the last claim, and its primary.
const ENTRIES_PER_GROUP: usize = 6;

/// Gossip keys of a real server whose number does not depend on the configuration, with a margin.
const FIXED_KEYS: usize = 1000;

/// The peers that may gossip, with their roles and keys.
pub fn peer_keys(state: &ClusterState) -> GossipPeers {
    let servers: usize = state.rules.services.values().map(|service| service.servers.len()).sum();
    GossipPeers {
        keys: keys(state),
        directors: state.directors().map(|node| node.name.clone()).collect(),
        // A VIP group has `place` and `probe/group`.
        max_keys: FIXED_KEYS + KEYS_PER_SERVER * servers + 2 * state.rules.vips.len(),
    }
}

fn keys(state: &ClusterState) -> PeerKeys {
    let members = state.nodes.values().map(|node| (node.id, (node.addr, node.key)));
    let names = state.nodes.values().map(|node| (node.name.clone(), node.id));
    let keyring = state.security.keyring.clone();
    PeerKeys {
        keyring,
        members: members.collect(),
        names: names.collect(),
        entries: max_entries(state),
    }
}

/// The limit on entries in a node's state.
fn max_entries(state: &ClusterState) -> usize {
    let checked = state.rules.services.values().map(|service| service.checked_servers().count());
    KEYS_PER_SERVER * checked.sum::<usize>() + ENTRIES_PER_GROUP * state.rules.vips.len()
}

/// The guards' addresses and keys. Guards use their own port.
pub fn guards(peer_keys: &PeerKeys) -> BTreeMap<NodeId, (SocketAddr, PublicKey)> {
    peer_keys.members.iter().map(|(id, (addr, key))| (*id, (guard_addr(*addr), *key))).collect()
}

/// The VIP readiness that each node reports.
pub fn vips_ready(view: &ClusterView) -> BTreeMap<NodeName, VipsReady> {
    view.nodes.iter().map(|(name, node)| (name.clone(), node.in_place.clone())).collect()
}

/// The nodes that report being withdrawn.
pub fn withdrawn(view: &ClusterView) -> BTreeSet<NodeName> {
    let nodes = view.nodes.iter();
    let withdrawn = nodes.filter(|(_, node)| node.info.as_ref().is_some_and(|info| info.withdrawn));
    withdrawn.map(|(name, _)| name.clone()).collect()
}

/// The pairs of a VIP group and a node that holds it.
pub fn held(view: &ClusterView) -> BTreeSet<(VipName, NodeName)> {
    let each = view.nodes.iter().flat_map(|(name, node)| {
        node.holding.iter().map(move |(vip, holding)| (name, vip, holding))
    });
    each.filter(|(_, _, holding)| holding.is_held())
        .map(|(name, vip, _)| (vip.clone(), name.clone()))
        .collect()
}

/// The directors whose interfaces are known from gossip, for the NAT return path. Only
/// real servers need them.
pub fn director_links(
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
            is_in_service: peer.live && !peer.info.as_ref().is_some_and(|info| info.withdrawn),
        };
        Some((name.clone(), link))
    };
    state.directors().filter_map(|node| link(&node.name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_cluster::gossip::NodeView;
    use lvs_model::state::fixture::name;

    #[test]
    fn unreachable_nodes_keep_their_last_state() {
        let node = |live| {
            let in_place = [(name("front"), Ok(()))].into();
            NodeView { live, in_place, ..NodeView::default() }
        };
        let view =
            ClusterView { nodes: [(name("d1"), node(true)), (name("r1"), node(false))].into() };
        assert_eq!(view.live(), [name("d1")].into());
        let reports: Vec<(String, bool)> = view
            .observer_reports()
            .into_iter()
            .map(|(name, node_state)| (name.to_string(), node_state.live))
            .collect();
        assert_eq!(reports, [("d1".to_owned(), true), ("r1".to_owned(), false)]);
        assert_eq!(
            vips_ready(&view)[&name::<NodeName>("r1")],
            VipsReady::from([(name("front"), Ok(()))])
        );
        assert_eq!(ClusterView::default().live(), BTreeSet::new());
    }
}
