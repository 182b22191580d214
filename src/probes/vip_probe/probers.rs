//! Chooses the members that probe a VIP group. Pure.

use lvs_cluster::{
    directors::Directors,
    gossip::{ClusterView, NodeView},
};
use lvs_model::{ForwardMethod, NodeName, NodeRecord, Role, Service, VipName, state::ClusterState};
use std::collections::BTreeMap;

/// More than one, since one pass vetoes a failure that is a prober's own fault.
const PROBERS: usize = 3;

/// A VIP group that this node probes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Duty {
    pub holder: NodeName,
    pub tenure: u64,
    /// True once the holder's kernel has the current configuration.
    pub is_ready: bool,
}

/// The groups that this node probes.
pub type Duties = BTreeMap<VipName, Duty>;

/// The members that are able to probe.
pub struct Candidates<'a>(Vec<(&'a NodeRecord, &'a NodeView)>);

impl<'a> Candidates<'a> {
    pub fn collect(state: &'a ClusterState, view: &'a ClusterView) -> Self {
        let peer =
            state.nodes.values().filter_map(|node| Some((node, view.nodes.get(&node.name)?)));
        let mut able: Vec<_> = peer.filter(|(_, peer)| can_probe(peer)).collect();
        // Directors first: they are sure to be on the VIP's network and to reach the servers.
        able.sort_by_key(|(node, _)| !node.roles.has(Role::Director));
        Self(able)
    }

    /// The probers of a group. Its own real servers mostly have the VIP, so they are the last
    /// resort.
    pub fn probers(&self, vip: &VipName, holder: &NodeName) -> Vec<&'a NodeRecord> {
        let others = self.0.iter().filter(|(node, _)| node.name != *holder);
        let is_server_of_group = |peer: &NodeView| peer.in_place.contains_key(vip);
        let outside = others.clone().filter(|(_, peer)| !is_server_of_group(peer));
        let chosen: Vec<_> = outside.take(PROBERS).map(|(node, _)| *node).collect();
        if chosen.is_empty() {
            others.take(PROBERS).map(|(node, _)| *node).collect()
        } else {
            chosen
        }
    }
}

/// Whether a node is in a state to run probes.
pub fn can_probe(peer: &NodeView) -> bool {
    let facts = peer.info.as_ref().filter(|_| peer.live);
    facts.is_some_and(|facts| !facts.withdrawn && !facts.replica.behind)
}

/// Whether a node would run probes, were it not unreachable, withdrawn or out of date.
pub fn is_absent_prober(node: &NodeRecord, view: &ClusterView) -> bool {
    match view.nodes.get(&node.name).filter(|peer| peer.info.is_some()) {
        Some(peer) => !can_probe(peer),
        // Another member that was never seen may not have started yet.
        None => node.roles.has(Role::Director),
    }
}

/// A real server cannot be its own client, unless the director hides the client's address.
pub fn may_probe(state: &ClusterState, node: &NodeRecord, service: &Service) -> bool {
    let mut servers = service.servers.values();
    !servers.any(|server| {
        server.forward != ForwardMethod::SourceNat && state.is_server_at(server, node.addr.ip())
    })
}

pub fn duties(me: &NodeName, state: &ClusterState, view: &ClusterView) -> Duties {
    let candidates = Candidates::collect(state, view);
    let mine = Directors::new(state, view).sole_holders().into_iter().filter(|(vip, holder)| {
        candidates.probers(vip, holder.node).iter().any(|node| node.name == *me)
    });
    mine.map(|(vip, holder)| {
        let is_ready = view
            .nodes
            .get(holder.node)
            .is_some_and(|peer| peer.informed && peer.revision >= state.revision);
        (vip.clone(), Duty { holder: holder.node.clone(), tenure: holder.tenure(), is_ready })
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vip_probe::fixture::{healthy, node};
    use lvs_model::state::fixture::name;

    fn probers(state: &ClusterState, view: &ClusterView) -> Vec<String> {
        state
            .nodes
            .keys()
            .filter(|me| !duties(me, state, view).is_empty())
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn standby_and_outsiders_probe() {
        let (state, mut view) = healthy();
        assert_eq!(probers(&state, &view), ["d2"]);
        node(&mut view, "r2").in_place.clear();
        assert_eq!(probers(&state, &view), ["d2", "r2"]);
    }

    #[test]
    fn servers_replace_a_withdrawn_standby_only_with_source_nat() {
        let (state, mut view) = healthy();
        node(&mut view, "d2").info.as_mut().unwrap().withdrawn = true;
        assert_eq!(probers(&state, &view), ["r1", "r2"]);
        let mut service = Service::clone(&state.rules.services[&name("http")]);
        assert!(!may_probe(&state, &state.nodes[&name("r1")], &service));
        service.servers.values_mut().for_each(|server| server.forward = ForwardMethod::SourceNat);
        assert!(may_probe(&state, &state.nodes[&name("r1")], &service));
    }

    #[test]
    fn unheld_group_has_no_probers() {
        let (state, mut view) = healthy();
        node(&mut view, "d1").live = false;
        assert_eq!(probers(&state, &view), [""; 0]);
    }
}
