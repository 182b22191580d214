//! Chooses the members that probe a VIP: a few on its network that do not hold it.

use super::lookup::address_on_link;
use lvs_cluster::{
    directors::Directors,
    gossip::{ClusterView, NodeView},
};
use lvs_kernel::Family;
use lvs_model::{
    Lan, Mac, NodeName, Role, VipGroup, VipName, state::ClusterState, verdict::stable_hash,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// Probers per [`GroupPart`] of a group. One alone might be on a healthy segment of the network;
/// all members would cause an ARP storm after each move.
const PROBERS: usize = 3;

/// A group's addresses of one family on one configured interface. Not every member is on each of a
/// group's networks, or has both families.
pub type GroupPart = (VipName, String, Family);

/// This node's probe assignment for a part of a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ArpAssignment {
    pub holder: NodeName,
    /// Distinguishes this tenure from earlier ones.
    pub tenure: u64,
    /// True if the holder has stopped hearing other hosts on that network.
    pub is_holder_silent: bool,
    /// The holder's MAC addresses, one of which should reply.
    pub expected: BTreeSet<Mac>,
    /// The holder's own address on that network, if known.
    pub holder_address: Option<IpAddr>,
    /// The interface to probe on.
    pub interface: String,
    pub addresses: BTreeSet<IpAddr>,
    /// True for the primary prober, which probes most often.
    pub is_first: bool,
}

/// This node's probe assignments.
pub fn assignments(
    me: &NodeName,
    state: &ClusterState,
    view: &ClusterView,
) -> BTreeMap<GroupPart, ArpAssignment> {
    let Some(own) = view.nodes.get(me) else { return BTreeMap::new() };
    let known = Directors::new(state, view).sole_holders();
    let one_interface = state.rules.is_on_one_interface();
    let assignment = |group: &VipGroup, on: &str, family: Family| {
        let addresses: BTreeSet<IpAddr> =
            group.addresses_on(on).filter(|vip| Family::from_address(vip) == family).collect();
        let (holder, tenure) = known.get(&group.name).map(|claim| (claim.node, claim.tenure()))?;
        let lans = view.nodes.get(holder)?.neighbours.lans.values();
        let expected: BTreeSet<Mac> = lans.map(|lan| lan.mac).chain(group.virtual_mac()).collect();
        if holder == me || addresses.is_empty() || expected.is_empty() {
            return None;
        }
        let reaches =
            |node: &NodeName, peer| interface(state, node, peer, (on, &addresses), one_interface);
        let interface = reaches(me, own)?.to_owned();
        let own_weight = weight(state, &group.name, me);
        let others = view.others(me).filter(|(node, _)| *node != holder);
        let before = others.filter(|(node, peer)| {
            weight(state, &group.name, node) > own_weight && reaches(node, peer).is_some()
        });
        let before = before.take(PROBERS).count();
        let network = view.nodes.get(holder)?.network.as_ref();
        (before < PROBERS).then_some(ArpAssignment {
            holder: holder.clone(),
            holder_address: address_on_link(view, me, &interface, holder),
            tenure,
            is_holder_silent: network
                .is_some_and(|of| of.silent.contains(of.local_interface(on, one_interface))),
            expected,
            interface,
            addresses,
            is_first: before == 0,
        })
    };
    let interfaces = state
        .rules
        .vips
        .values()
        .flat_map(|group| group.interfaces().into_iter().map(move |on| (group, on)));
    let parts = interfaces
        .flat_map(|(group, on)| [Family::V4, Family::V6].map(|family| (group, on, family)));
    parts
        .filter_map(|(group, on, family)| {
            Some(((group.name.clone(), on.to_owned(), family), assignment(group, on, family)?))
        })
        .collect()
}

/// The interface by which a member reaches a group's addresses: on a director the one that would
/// carry them, otherwise one on the same network. An interface without an IPv6 network may have no
/// source address for IPv6 probes.
fn interface<'a>(
    state: &ClusterState,
    node: &NodeName,
    peer: &'a NodeView,
    (on, vips): (&'a str, &BTreeSet<IpAddr>),
    one_interface: bool,
) -> Option<&'a str> {
    let directs = state.nodes.get(node)?.roles.has(Role::Director);
    let lans = &peer.neighbours.lans;
    let here = peer
        .network
        .as_ref()
        .filter(|_| directs)
        .map(|network| network.local_interface(on, one_interface));
    let can_probe = |lan: &Lan| {
        vips.iter().all(IpAddr::is_ipv4) || lan.networks.iter().any(|of| of.address.is_ipv6())
    };
    let here = here.filter(|interface| lans.get(*interface).is_some_and(can_probe));
    let has = |lan: &Lan| vips.iter().any(|vip| lan.networks.iter().any(|of| of.contains(*vip)));
    here.or_else(|| lans.iter().find(|(_, lan)| has(lan)).map(|(name, _)| name.as_str()))
}

/// Standbys come first, since their probes also test their own paths. The rest is rendezvous
/// hashing: a node's failure moves only its own assignments.
fn weight<'a>(
    state: &ClusterState,
    group: &VipName,
    node: &'a NodeName,
) -> (bool, u64, &'a NodeName) {
    (state.is_director(node), stable_hash(format!("{group}\0{node}").as_bytes()), node)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use lvs_model::{
        Holding, NodeNetwork,
        state::fixture::{cluster, joined, name},
    };

    /// A group's IPv4 addresses on `eth0`.
    pub fn part(group: &str) -> GroupPart {
        (name(group), "eth0".to_owned(), Family::V4)
    }

    pub fn mac(n: u8) -> Mac {
        Mac([2, 0, 192, 0, 2, n])
    }

    /// The fixture cluster, with every node on `eth0` in 192.0.2.0/24. d1 holds the only group.
    pub fn world() -> (ClusterState, ClusterView) {
        let state = cluster();
        let mut view = ClusterView::default();
        for node in state.nodes.values() {
            let IpAddr::V4(address) = node.addr.ip() else { panic!("not IPv4") };
            add_node(&mut view, node.name.as_str(), address.octets()[3], "192.0.2.0/24");
        }
        holds(&mut view, "d1", Holding::Held { epoch: 1, since_unix_ms: 0 });
        (state, view)
    }

    fn add_node(view: &mut ClusterView, node: &str, number: u8, network: &str) {
        let lan = Lan { mac: mac(number), networks: [network.parse().unwrap()].into() };
        let network =
            NodeNetwork { interfaces: ["eth0".to_owned()].into(), ..NodeNetwork::default() };
        let mut peer = NodeView { live: true, network: Some(network), ..NodeView::default() };
        peer.neighbours.lans.insert("eth0".to_owned(), lan);
        view.nodes.insert(name(node), peer);
    }

    pub fn holds(view: &mut ClusterView, node: &str, holding: Holding) {
        view.nodes.get_mut(&name::<NodeName>(node)).unwrap().holding.insert(name("front"), holding);
    }

    fn probers(state: &ClusterState, view: &ClusterView) -> Vec<String> {
        let probes = |node: &&NodeName| !assignments(node, state, view).is_empty();
        view.nodes.keys().filter(probes).map(ToString::to_string).collect()
    }

    #[test]
    fn non_holders_probe_and_expect_the_holders_mac() {
        let (state, mut view) = world();
        assert_eq!(probers(&state, &view), ["d2", "r1", "r2"]);
        let assignment = assignments(&name("r1"), &state, &view).remove(&part("front")).unwrap();
        assert_eq!(
            (assignment.holder, assignment.tenure, assignment.expected),
            (name("d1"), 1, [mac(11)].into())
        );
        assert_eq!(
            (assignment.interface.as_str(), assignment.addresses),
            ("eth0", [[192, 0, 2, 100].into()].into())
        );
        let first = view.nodes.keys().filter(|node| {
            assignments(node, &state, &view).values().any(|assignment| assignment.is_first)
        });
        assert_eq!(first.count(), 1);
        holds(&mut view, "d2", Holding::Fallback { since_unix_ms: 5 });
        assert_eq!(probers(&state, &view), [""; 0], "two nodes claim it");
        holds(&mut view, "d1", Holding::NotHeld);
        assert_eq!(probers(&state, &view), ["d1", "r1", "r2"]);
    }

    #[test]
    fn only_members_on_the_vips_network_probe() {
        let (state, mut view) = world();
        add_node(&mut view, "r1", 21, "198.51.100.0/24");
        add_node(&mut view, "d2", 12, "198.51.100.0/24");
        assert_eq!(probers(&state, &view), ["d2", "r2"]);
        view.nodes.get_mut(&name::<NodeName>("r2")).unwrap().live = false;
        let assignment = assignments(&name("d2"), &state, &view).remove(&part("front")).unwrap();
        assert!(assignment.is_first);
        view.nodes.get_mut(&name::<NodeName>("d1")).unwrap().neighbours.lans.clear();
        assert_eq!(probers(&state, &view), [""; 0], "the holder's MAC address is unknown");
    }

    #[test]
    fn at_most_three_members_probe() {
        let (mut state, mut view) = world();
        for number in 110..210 {
            let node = format!("r{number}");
            state.apply(&joined(&node, number, Role::RealServer)).unwrap();
            add_node(&mut view, &node, number, "192.0.2.0/24");
        }
        assert_eq!(probers(&state, &view).len(), PROBERS);
    }

    #[test]
    fn ipv6_vips_need_an_ipv6_prober() {
        let (mut state, mut view) = world();
        let vip: IpAddr = "2001:db8::100".parse().unwrap();
        state.rules.vips.get_mut(&name::<VipName>("front")).unwrap().addresses.insert(vip);
        for node in ["d1", "r2"] {
            let lans = &mut view.nodes.get_mut(&name::<NodeName>(node)).unwrap().neighbours.lans;
            lans.get_mut("eth0").unwrap().networks.insert("2001:db8::/64".parse().unwrap());
        }
        let probed = |node: &str| -> Vec<IpAddr> {
            assignments(&name(node), &state, &view)
                .into_values()
                .flat_map(|assignment| assignment.addresses)
                .collect()
        };
        let first = IpAddr::from([192, 0, 2, 100]);
        assert_eq!(
            (probed("d2"), probed("r1"), probed("r2")),
            (vec![first], vec![first], vec![first, vip])
        );
    }

    #[test]
    fn addresses_are_probed_on_their_own_interface() {
        let (mut state, mut view) = world();
        let gateway = IpAddr::from([10, 9, 0, 1]);
        let group = state.rules.vips.get_mut(&name::<VipName>("front")).unwrap();
        group.addresses.insert(gateway);
        group.elsewhere.insert(gateway, "eth1".to_owned());
        for (node, interface) in [("d1", "eth1"), ("d2", "eth1"), ("r1", "ens5")] {
            let inner = Lan { mac: mac(99), networks: ["10.9.0.0/24".parse().unwrap()].into() };
            view.nodes
                .get_mut(&name::<NodeName>(node))
                .unwrap()
                .neighbours
                .lans
                .insert(interface.to_owned(), inner);
        }
        let probes_on = |node: &str| -> Vec<(IpAddr, String)> {
            let assignments = assignments(&name(node), &state, &view).into_values();
            assignments
                .flat_map(|assignment| {
                    assignment
                        .addresses
                        .into_iter()
                        .map(move |vip| (vip, assignment.interface.clone()))
                })
                .collect()
        };
        let vip = IpAddr::from([192, 0, 2, 100]);
        let on = |vip, interface: &str| (vip, interface.to_owned());
        assert_eq!(probes_on("d2"), [on(vip, "eth0"), on(gateway, "eth1")]);
        assert_eq!(probes_on("r1"), [on(vip, "eth0"), on(gateway, "ens5")]);
        assert_eq!(probes_on("r2"), [on(vip, "eth0")]);
    }
}
