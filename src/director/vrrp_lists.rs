//! Compares the `priorities` and `peers` of a VRRP group with the directors that may hold it.

use lvs_cluster::gossip::ClusterView;
use lvs_model::{
    NodeName, NodeNetwork, NodeRecord, VipGroup, VrrpInstance, is_link_scoped,
    state::{ClusterState, Warning},
};
use std::net::IpAddr;

/// A list that differs from the directors.
pub struct ListMismatch {
    pub warning: Warning,
    /// Working sites have such lists, for example beside keepalived.
    pub may_be_intended: bool,
}

pub struct VrrpLists<'a> {
    state: &'a ClusterState,
    view: &'a ClusterView,
    group: &'a VipGroup,
    instance: &'a VrrpInstance,
    directors: Vec<&'a NodeRecord>,
}

impl<'a> VrrpLists<'a> {
    /// `None` for a group without VRRP.
    pub fn for_group(
        group: &'a VipGroup,
        state: &'a ClusterState,
        view: &'a ClusterView,
    ) -> Option<Self> {
        let instance = group.vrrp.as_ref()?;
        let directors = state.directors().filter(|node| group.preference.allows(&node.name));
        Some(Self { state, view, group, instance, directors: directors.collect() })
    }

    pub fn mismatches(&self) -> impl Iterator<Item = ListMismatch> + use<> {
        self.of_priorities().into_iter().chain(self.of_peers())
    }

    pub fn has_several(&self) -> bool {
        self.directors.len() > 1
    }

    /// True if `priorities` names at least two directors, so it is meant to be complete.
    pub fn ranks_several(&self) -> bool {
        self.directors.iter().filter(|node| self.has_priority(&node.name)).count() > 1
    }

    /// The directors that `peers` omits, each with the address from which it advertises.
    pub fn omitted_peers(&self) -> Vec<(&'a NodeName, IpAddr)> {
        let peers = &self.instance.peers;
        // Gossip has no link-local addresses.
        if peers.is_empty() || peers.iter().any(is_link_scoped) {
            return Vec::new();
        }
        let mut omitted = Vec::new();
        for node in &self.directors {
            if !self.addresses(node).any(|address| peers.contains(&address)) {
                omitted.extend(self.source(node).map(|source| (&node.name, source)));
            }
        }
        omitted
    }

    fn of_priorities(&self) -> Option<ListMismatch> {
        let priorities = &self.instance.priorities;
        let lowest = *priorities.values().min()?;
        let names = self.directors.iter().map(|node| &node.name);
        let omitted: Vec<NodeName> =
            names.filter(|name| !self.has_priority(name)).cloned().collect();
        let unknown = priorities.keys().filter(|name| !self.state.is_director(name));
        let unknown: Vec<String> = unknown.map(ToString::to_string).collect();
        let may_be_intended = match omitted.first() {
            // The partner of a sole director is still to join, or to be taken over.
            None => !self.has_several(),
            // One favourite is set above the highest default.
            Some(name) => {
                unknown.is_empty()
                    && !self.ranks_several()
                    && lowest > self.instance.priority_of(name, &[name]).well
            }
        };
        self.mismatch("priorities", omitted, unknown, may_be_intended)
    }

    fn of_peers(&self) -> Option<ListMismatch> {
        let omitted: Vec<NodeName> =
            self.omitted_peers().into_iter().map(|(name, _)| name.clone()).collect();
        let may_have = |node: &NodeRecord, peer: IpAddr| {
            self.network(node).is_none() || self.addresses(node).any(|address| address == peer)
        };
        let mut unknown = Vec::new();
        for peer in self.instance.peers.iter().filter(|peer| !is_link_scoped(peer)) {
            if !self.directors.iter().any(|node| may_have(node, *peer)) {
                unknown.push(peer.to_string());
            }
        }
        // A keepalived BACKUP is silent, so it cannot be told from a wrong address.
        let may_be_intended = omitted.is_empty() || !self.has_several();
        self.mismatch("peers", omitted, unknown, may_be_intended)
    }

    fn mismatch(
        &self,
        key: &str,
        omitted: Vec<NodeName>,
        unknown: Vec<String>,
        may_be_intended: bool,
    ) -> Option<ListMismatch> {
        if omitted.is_empty() && unknown.is_empty() {
            return None;
        }
        let vip = self.group.name.clone();
        let warning = Warning::VrrpListDiffers { vip, key: key.to_owned(), omitted, unknown };
        Some(ListMismatch { warning, may_be_intended })
    }

    fn has_priority(&self, name: &NodeName) -> bool {
        self.instance.priorities.contains_key(name)
    }

    fn network(&self, node: &NodeRecord) -> Option<&'a NodeNetwork> {
        self.view.nodes.get(&node.name)?.network.as_ref()
    }

    /// The known addresses of a director, in the order in which its guard prefers them as a source.
    fn addresses(&self, node: &NodeRecord) -> impl Iterator<Item = IpAddr> + use<'a> {
        let gossiped = self.network(node).into_iter().flat_map(|network| &network.addresses);
        [node.addr.ip()].into_iter().chain(gossiped.copied())
    }

    /// Until gossip shows its interface, a director is taken to use the same network as the others.
    fn source(&self, node: &NodeRecord) -> Option<IpAddr> {
        let is_listed = |other: &&NodeRecord| self.instance.peers.contains(&other.addr.ip());
        let like_others = self.directors.iter().any(is_listed).then(|| node.addr.ip());
        self.address_on_interface(node).or(like_others)
    }

    fn address_on_interface(&self, node: &NodeRecord) -> Option<IpAddr> {
        let is_only = self.state.rules.is_on_one_interface();
        let interface = self.network(node)?.local_interface(&self.group.interface, is_only);
        let lan = self.view.nodes.get(&node.name)?.neighbours.lans.get(interface)?;
        let is_ipv4 = self.instance.peers.first()?.is_ipv4();
        self.addresses(node).find(|address| address.is_ipv4() == is_ipv4 && lan.contains(*address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_cluster::gossip::NodeView;
    use lvs_model::{
        Role,
        state::fixture::{host, joined, name, vip},
    };

    /// Whether each mismatch may be intended. Director `dN` has the hosts `N` and `N + 50`.
    fn judge(directors: u8, priorities: &[(&str, u8)], peers: &[u8]) -> Vec<bool> {
        let mut state = ClusterState::default();
        let mut view = ClusterView::default();
        for number in 1..=directors {
            let node = format!("d{number}");
            state.apply(&joined(&node, number, Role::Director)).unwrap();
            let network =
                NodeNetwork { addresses: [host(number + 50)].into(), ..Default::default() };
            view.nodes
                .insert(name(&node), NodeView { network: Some(network), ..Default::default() });
        }
        let instance = VrrpInstance {
            priorities: priorities.iter().map(|(node, priority)| (name(node), *priority)).collect(),
            peers: peers.iter().copied().map(host).collect(),
            ..VrrpInstance::new(51)
        };
        let group = VipGroup { vrrp: Some(instance), ..vip("web", 100) };
        let lists = VrrpLists::for_group(&group, &state, &view).unwrap();
        lists.mismatches().map(|mismatch| mismatch.may_be_intended).collect()
    }

    #[test]
    fn incomplete_priorities_suit_only_a_favourite_or_a_sole_director() {
        let pair = [("d1", 100), ("d2", 100)];
        assert!(judge(2, &pair, &[]).is_empty() && judge(2, &[], &[]).is_empty());
        assert_eq!(judge(1, &pair, &[]), [true]);
        assert_eq!(judge(2, &[("d1", 200)], &[]), [true]);
        assert_eq!(judge(3, &pair, &[]), [false]);
        assert_eq!(judge(2, &[("d1", 120)], &[]), [false]);
        assert_eq!(judge(2, &[("d1", 200), ("lb2", 190)], &[]), [false]);
    }

    #[test]
    fn peers_may_name_other_addresses_and_routers() {
        assert!(judge(2, &[], &[1, 52]).is_empty());
        assert_eq!(judge(2, &[], &[1, 2, 9]), [true]);
        assert_eq!(judge(3, &[], &[1, 2]), [false]);
    }
}
