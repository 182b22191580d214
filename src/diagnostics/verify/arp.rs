//! Compares the hosts that answer for a VIP with its holder.

use lvs_api::verification::Finding;
use lvs_cluster::{directors::Directors, gossip::ClusterView};
use lvs_model::{Mac, NodeName, VipGroup, VipName, state::ClusterState};
use lvs_probes::neighbours::owner;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// The MACs that replied for each address.
pub type Replies = BTreeMap<IpAddr, BTreeSet<Mac>>;

/// The groups that this node probes: all that it does not hold.
pub fn groups_to_probe<'a>(
    me: &NodeName,
    state: &'a ClusterState,
    view: &ClusterView,
) -> Vec<&'a VipGroup> {
    let holders = Directors::new(state, view).sole_holders();
    state
        .rules
        .vips
        .values()
        .filter(|group| holders.get(&group.name).is_none_or(|holder| holder.node != me))
        .collect()
}

/// The group's sole holder, and the MACs that may reply for its addresses.
pub fn holder_with_macs(
    state: &ClusterState,
    view: &ClusterView,
    group: &VipGroup,
) -> (Option<NodeName>, BTreeSet<Mac>) {
    let holder = Directors::new(state, view)
        .sole_holders()
        .get(&group.name)
        .map(|holder| holder.node.clone());
    let expected: BTreeSet<Mac> = holder
        .iter()
        .filter_map(|node| view.nodes.get(node))
        .flat_map(|peer| peer.neighbours.lans.values().map(|lan| lan.mac))
        .chain(group.virtual_mac())
        .collect();
    (holder, expected)
}

/// The findings from the replies for a group's addresses.
pub fn evaluate(
    me: &NodeName,
    state: &ClusterState,
    view: &ClusterView,
    group: &VipGroup,
    replies: &Replies,
) -> Vec<Finding> {
    let (holder, expected) = holder_with_macs(state, view, group);
    let mut findings = Vec::new();
    for (vip, by) in replies {
        findings.extend(
            by.difference(&expected)
                .map(|mac| conflict(view, &group.name, *vip, *mac, holder.as_ref())),
        );
        if let Some(holder) = holder.as_ref().filter(|_| by.is_disjoint(&expected) && by.is_empty())
        {
            let what = format!("{vip} is active on {holder}, but {me} gets no reply for it");
            let mut fix =
                format!("check the cabling, VLANs and firewalls between {me} and {holder}");
            if let Some(mac) = group.virtual_mac() {
                fix += &format!("; the switch or hypervisor must allow the virtual MAC {mac}");
            }
            findings.push(Finding::new(holder, what, fix));
        }
    }
    findings
}

fn conflict(
    view: &ClusterView,
    group: &VipName,
    vip: IpAddr,
    mac: Mac,
    holder: Option<&NodeName>,
) -> Finding {
    let instead = holder.map_or_else(
        || format!("VIP group {group} has no active director"),
        |holder| format!("{holder} is the active director"),
    );
    // For IPv6, the kernel does not answer for addresses on `lo`.
    let silence = match vip {
        IpAddr::V4(_) => {
            "on `lo` it needs arp_ignore = 1 and arp_announce = 2 (`lvs-agent realserver-script`)"
        }
        IpAddr::V6(_) => "on `lo` it may stay, but not in `ip -6 neighbour show proxy`",
    };
    match owner(view, mac) {
        Some((node, _)) if view.holds(node, group) => Finding::new(
            node,
            format!("is one of several active directors of VIP group {group}"),
            "see `lvs-agent status`",
        ),
        Some((node, interface)) => Finding::new(
            node,
            format!("answers for {vip} on {interface} ({mac}), but {instead}"),
            format!(
                "on {node}, run `ip address | grep {vip}`: {silence}; remove it from any other \
                 interface"
            ),
        ),
        None => Finding::new(
            mac,
            format!("a non-member answers for {vip}, but {instead}"),
            format!(
                "find {mac} in the switches' MAC tables, and remove {vip} from that machine; a \
                 real server without an agent must suppress ARP for it (`lvs-agent \
                 realserver-script`)"
            ),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_cluster::gossip::NodeView;
    use lvs_model::{
        Holding, Lan,
        state::fixture::{cluster, host, name},
    };

    fn mac(n: u8) -> Mac {
        Mac([2, 0, 0, 0, 0, n])
    }

    #[test]
    fn only_the_holder_may_answer() {
        let state = cluster();
        let mut view = ClusterView::default();
        for (node, number) in [("d1", 11), ("r1", 21)] {
            let mut peer = NodeView { live: true, ..NodeView::default() };
            peer.neighbours
                .lans
                .insert("eth0".to_owned(), Lan { mac: mac(number), networks: BTreeSet::new() });
            if node == "d1" {
                peer.holding.insert(name("front"), Holding::Held { epoch: 1, since_unix_ms: 0 });
            }
            view.nodes.insert(name(node), peer);
        }
        let group = &state.rules.vips[&name::<VipName>("front")];
        let found = |macs: &[u8]| -> Vec<String> {
            let replies = [(host(100), macs.iter().map(|n| mac(*n)).collect())].into();
            evaluate(&name("r2"), &state, &view, group, &replies)
                .into_iter()
                .map(|finding| finding.on + ": " + &finding.what)
                .collect()
        };
        assert_eq!(found(&[11]), [""; 0]);
        assert_eq!(found(&[]), ["d1: 192.0.2.100 is active on d1, but r2 gets no reply for it"]);
        assert_eq!(
            found(&[11, 21]),
            ["r1: answers for 192.0.2.100 on eth0 (02:00:00:00:00:15), but d1 is the active \
                director"]
        );
        assert!(found(&[66])[0].starts_with("02:00:00:00:00:42: a non-member answers"));
        assert_eq!(
            groups_to_probe(&name("d1"), &state, &view).len()
                + groups_to_probe(&name("r1"), &state, &view).len(),
            1
        );
    }

    #[test]
    fn unheld_vip_must_not_be_answered() {
        let state = cluster();
        let view = ClusterView::default();
        let group = &state.rules.vips[&name::<VipName>("front")];
        let found = |by: BTreeSet<Mac>| {
            evaluate(&name("d1"), &state, &view, group, &[(host(100), by)].into())
        };
        assert_eq!(found(BTreeSet::new()), []);
        let replies = found([mac(66)].into());
        let what =
            "a non-member answers for 192.0.2.100, but VIP group front has no active director";
        assert_eq!(replies.iter().map(|finding| finding.what.as_str()).collect::<Vec<_>>(), [what]);
        for node in ["d1", "r1"] {
            assert_eq!(groups_to_probe(&name(node), &state, &view), [group]);
        }
    }
}
