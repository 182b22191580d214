//! Finds the director that one of a group's networks does not reach, as when its switch port lacks
//! a VLAN. Pure.
//!
//! A standby's unanswered probe shows that it or the holder is cut off. The holder's test of
//! reception tells which.

use super::Directors;
use crate::gossip::{ClusterView, NodeView};
use lvs_model::{NodeName, VipGroup, state::ClusterState};
use std::{collections::BTreeSet, net::IpAddr};

/// The evidence that a director is cut off on an interface, which has its local name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CutOff<'a> {
    /// The hosts that it used to hear there have fallen silent.
    Silent(&'a str),
    /// It alone gets no reply for that address from a holder that receives.
    Unanswered(&'a str, IpAddr),
}

/// Returns how `director` is cut off from a network of `group`, if it is.
pub fn cut_off<'a>(
    state: &'a ClusterState,
    view: &'a ClusterView,
    director: &NodeName,
    group: &'a VipGroup,
) -> Option<CutOff<'a>> {
    let own = view.nodes.get(director).filter(|own| own.live)?;
    let tests_reception = !group.vrrp.as_ref().is_some_and(|vrrp| vrrp.dont_track_primary);
    if !tests_reception || !state.is_director(director) || !has_evidence(own) {
        return None;
    }
    let [holder] = Directors::new(state, view).claims(&group.name)[..] else { return None };
    let holder = view.nodes.get(holder.node)?;
    let is_holder = view.holds(director, &group.name);
    let has_one_interface = state.rules.is_on_one_interface();
    let cluster_address = state.nodes.get(director)?.addr.ip();
    group.placements().find_map(|(configured, address)| {
        let local = |node: &'a NodeView| {
            let network = node.network.as_ref()?;
            let interface = network.local_interface(configured, has_one_interface);
            Some((interface, network.silent.contains(interface)))
        };
        let (interface, is_silent) = local(own)?;
        // Gossip shows that the cluster's own network is carried.
        if own.neighbours.lans.get(interface).is_some_and(|lan| lan.contains(cluster_address)) {
            return None;
        }
        let misses_reply =
            |node: &NodeView| node.neighbours.answers.get(&address).is_some_and(BTreeSet::is_empty);
        let others_miss_it = view.others(director).any(|(_, other)| misses_reply(other));
        if is_silent {
            // Silence alone may be an empty network. A former holder keeps its evidence, so that
            // the group does not swing between two directors that both hear nobody.
            return (others_miss_it || !is_holder).then_some(CutOff::Silent(interface));
        }
        let (_, is_holder_silent) = local(holder)?;
        (misses_reply(own) && !others_miss_it && !is_holder_silent)
            .then_some(CutOff::Unanswered(interface, address))
    })
}

/// Usually false, which saves looking at each group.
fn has_evidence(node: &NodeView) -> bool {
    let is_silent = node.network.as_ref().is_some_and(|network| !network.silent.is_empty());
    is_silent || !node.neighbours.answers.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Cluster;
    use lvs_model::{IpPrefix, Lan, Mac, NodeNetwork, state::fixture::name};

    /// d1 holds the group. Returns the evidence against d1 and d2.
    fn evidence(silent: &[&str], missing: &[&str], on_cluster_network: bool) -> [String; 2] {
        let mut cluster = Cluster::healthy();
        let group = cluster.state.rules.vips[&name("front")].clone();
        let (interface, address) = group.placements().next().unwrap();
        for node in ["d1", "d2", "r1"] {
            let own = cluster.state.nodes[&name(node)].addr.ip();
            let peer = cluster.node(node);
            let silent = silent.contains(&node).then(|| interface.to_owned()).into_iter().collect();
            peer.network = Some(NodeNetwork { silent, ..NodeNetwork::default() });
            peer.neighbours.answers.extend(missing.contains(&node).then_some((address, [].into())));
            let networks = IpPrefix::new(own, 24).filter(|_| on_cluster_network);
            let lan = Lan { mac: Mac([2; 6]), networks: networks.into_iter().collect() };
            peer.neighbours.lans.insert(interface.to_owned(), lan);
        }
        ["d1", "d2"].map(|node| match cut_off(&cluster.state, &cluster.view, &name(node), &group) {
            None => String::new(),
            Some(CutOff::Silent(_)) => "silent".to_owned(),
            Some(CutOff::Unanswered(..)) => "unanswered".to_owned(),
        })
    }

    #[test]
    fn holders_reception_tells_which_director_is_cut_off() {
        assert_eq!(evidence(&[], &["d2"], false), ["", "unanswered"]);
        assert_eq!(evidence(&["d1"], &["d2"], false), ["silent", ""]);
        assert_eq!(evidence(&["d1", "d2"], &["d2"], false), ["silent", "silent"]);
    }

    #[test]
    fn weaker_evidence_blames_no_director() {
        assert_eq!(evidence(&["d1"], &[], false), ["", ""], "the network may be empty");
        assert_eq!(evidence(&[], &["d2", "r1"], false), ["", ""], "the holder does not reply");
        assert_eq!(evidence(&[], &["d2"], true), ["", ""], "gossip passes there");
    }
}
