//! Derives conditions from neighbours' reports: address conflicts, unanswered VIPs and stale
//! gateway entries.

use super::lookup::owner;
use lvs_cluster::{
    directors::{Directors, cut_off},
    gossip::{ClusterView, NodeView},
};
use lvs_model::{Code, Fault, Mac, NodeName, Subject, VipGroup, VipName, state::ClusterState};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    net::IpAddr,
};

/// Maximum names or addresses in one line.
const NAMED: usize = 4;
/// The thing to check when a machine answers ARP for an address on another of its interfaces.
const ARP_HINT: &str = "whether `net.ipv4.conf.*.arp_ignore` was changed";

/// The way in which neighbours disagree with the holder.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DisagreementKind {
    /// Another machine replies for the VIP.
    OtherHost {
        mac: Mac,
        /// The member and interface with this MAC, if any.
        owner: Option<(NodeName, String)>,
        /// True if the holder replies too.
        holder_too: bool,
    },
    /// No machine replies.
    Unanswered,
    /// This gateway replies to the holder's own address but not to the VIP.
    StaleGateway(IpAddr),
}

/// The addresses of a group that share one kind of disagreement.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Disagreement {
    pub group: VipName,
    pub holder: NodeName,
    pub kind: DisagreementKind,
    pub addresses: BTreeSet<IpAddr>,
    /// The members that reported it.
    pub seen_by: BTreeSet<NodeName>,
}

/// A fault for each disagreement that reachable members currently report.
pub fn disagreements(state: &ClusterState, view: &ClusterView) -> Vec<Fault> {
    reported(state, view).into_iter().map(Fault::from).collect()
}

/// The disagreements that reachable members currently report.
pub fn reported(state: &ClusterState, view: &ClusterView) -> Vec<Disagreement> {
    let has_reports = |peer: &NodeView| {
        peer.live && !(peer.neighbours.answers.is_empty() && peer.neighbours.stale.is_empty())
    };
    let reporters: Vec<(&NodeName, &NodeView)> = view
        .nodes
        .iter()
        .filter(|(node, peer)| has_reports(peer) && state.nodes.contains_key(*node))
        .collect();
    if reporters.is_empty() {
        return Vec::new();
    }
    let holders = Directors::new(state, view).sole_holders();
    let held =
        state.rules.vips.values().filter_map(|group| Some((group, holders.get(&group.name)?.node)));
    let held: BTreeMap<IpAddr, (&VipName, &NodeName)> = held
        .flat_map(|(group, holder)| {
            group.addresses.iter().map(move |vip| (*vip, (&group.name, holder)))
        })
        .collect();
    let mut found = BTreeMap::<
        (&VipName, &NodeName, DisagreementKind),
        (BTreeSet<IpAddr>, BTreeSet<NodeName>),
    >::new();
    for (node, peer) in reporters {
        let mut note = |vip: &IpAddr, group, holder, kind| {
            let (addresses, seen_by) = found.entry((group, holder, kind)).or_default();
            addresses.insert(*vip);
            seen_by.insert(node.clone());
        };
        for (vip, macs) in &peer.neighbours.answers {
            if let Some((group, holder)) = held.get(vip).filter(|(_, holder)| *holder != node) {
                let rules = state.rules.vips.get(*group);
                // That director's own fault is reported instead.
                if macs.is_empty() && rules.and_then(|of| cut_off(state, view, node, of)).is_some()
                {
                    continue;
                }
                let virtual_mac = rules.and_then(VipGroup::virtual_mac);
                classify(view, (*holder, virtual_mac), macs)
                    .into_iter()
                    .for_each(|who| note(vip, *group, *holder, who));
            }
        }
        for (vip, gateway) in &peer.neighbours.stale {
            if let Some((group, holder)) = held.get(vip).filter(|(_, holder)| *holder == node) {
                note(vip, *group, *holder, DisagreementKind::StaleGateway(*gateway));
            }
        }
    }
    let named = found.into_iter().map(|((group, holder, kind), (addresses, seen_by))| {
        Disagreement { group: group.clone(), holder: holder.clone(), kind, addresses, seen_by }
    });
    named.collect()
}

/// The groups with an address for which a machine other than the holder answers.
pub fn groups_in_conflict(state: &ClusterState, view: &ClusterView) -> BTreeSet<VipName> {
    let all = reported(state, view).into_iter();
    all.filter(|found| matches!(found.kind, DisagreementKind::OtherHost { .. }))
        .map(|found| found.group)
        .collect()
}

/// Classifies the replying MACs other than the holder's own and the group's virtual MAC.
fn classify(
    view: &ClusterView,
    (holder, virtual_mac): (&NodeName, Option<Mac>),
    macs: &BTreeSet<Mac>,
) -> Vec<DisagreementKind> {
    if macs.is_empty() {
        return vec![DisagreementKind::Unanswered];
    }
    let lans = view.nodes.get(holder).map(|peer| &peer.neighbours.lans);
    let is_holders = |mac: &Mac| {
        virtual_mac == Some(*mac)
            || lans.is_some_and(|lans| lans.values().any(|lan| lan.mac == *mac))
    };
    let holder_too = macs.iter().any(is_holders);
    let others = macs.iter().filter(|mac| !is_holders(mac));
    let named = others.map(|mac| {
        let owner = owner(view, *mac).map(|(node, interface)| (node.clone(), interface.to_owned()));
        DisagreementKind::OtherHost { mac: *mac, owner, holder_too }
    });
    named.collect()
}

impl From<Disagreement> for Fault {
    fn from(Disagreement { group, holder, kind, addresses, seen_by }: Disagreement) -> Self {
        let subject = Subject::Vip(group.clone());
        let vips = listed(&addresses);
        let seen_by = listed(&seen_by);
        let held = format!("{vips} of VIP group {group}, active on {holder}");
        let (protocol, hint) = protocol_and_hint(&addresses);
        let fault = match kind {
            DisagreementKind::OtherHost { mac, owner, holder_too } => {
                let answered = if holder_too { "also answered" } else { "answered" };
                let instead = if holder_too { "" } else { " instead" };
                match owner {
                    Some((node, interface)) => Self::critical(
                        Code::VipAddressConflict,
                        subject,
                        format!(
                            "{held}, is {answered} by {node}{instead} ({mac} on {interface}; seen \
                             by {seen_by})"
                        ),
                        format!(
                            "on that node, check that the agent runs, `ip address`, and {hint}"
                        ),
                    )
                    .on_node(node),
                    None => Self::critical(
                        Code::VipAddressConflict,
                        subject,
                        format!(
                            "{held}, is {answered} by {mac}{instead}, which is not a cluster \
                             member (seen by {seen_by})"
                        ),
                        "find that machine in the switch's MAC table, and remove the address from \
                         it",
                    ),
                }
            }
            // Only a warning, since the fault may be on the prober's side.
            DisagreementKind::Unanswered => Self::warning(
                Code::VipUnanswered,
                subject,
                format!("no host answers for {held} (seen by {seen_by})"),
                format!(
                    "check their switch ports and the uplink of any bridge, and that nothing on \
                     {holder} filters {protocol}; if clients fail, run `lvs-agent switchover \
                     {group}`"
                ),
            )
            .on_node(holder),
            DisagreementKind::StaleGateway(gateway) => Self::critical(
                Code::GatewayEntryStale,
                subject,
                format!(
                    "gateway {gateway} replies to {holder}, but not to its VIP {vips} (VIP group \
                     {group})"
                ),
                "clear the gateway's neighbour entry for the VIP (`ip neighbour`), and check \
                 whether it filters packets from the VIP",
            )
            .on_node(holder),
        };
        fault.into_transient()
    }
}

/// The protocol that resolves the addresses, and what to check on a member that wrongly answers.
fn protocol_and_hint(addresses: &BTreeSet<IpAddr>) -> (&'static str, &'static str) {
    if addresses.iter().all(IpAddr::is_ipv4) {
        ("ARP", ARP_HINT)
    } else if addresses.iter().all(IpAddr::is_ipv6) {
        ("neighbour discovery", "`ip -6 neighbour show proxy`")
    } else {
        ("ARP or neighbour discovery", ARP_HINT)
    }
}

fn listed<T: Display>(all: &BTreeSet<T>) -> String {
    let named: Vec<String> = all.iter().take(NAMED).map(ToString::to_string).collect();
    match all.len() - named.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::probers::tests::{holds, mac, world},
        *,
    };
    use lvs_model::{
        Holding, VrrpInstance,
        state::fixture::{host, name},
    };

    fn reports(view: &mut ClusterView, node: &str, macs: &[u8]) {
        let peer = view.nodes.get_mut(&name::<NodeName>(node)).unwrap();
        peer.neighbours.answers.insert(host(100), macs.iter().map(|n| mac(*n)).collect());
    }

    fn lines(state: &ClusterState, view: &ClusterView) -> Vec<String> {
        disagreements(state, view).iter().map(Fault::to_string).collect()
    }

    #[test]
    fn conflict_names_the_mac_or_the_member() {
        let (state, mut view) = world();
        assert_eq!(lines(&state, &view), [""; 0]);
        reports(&mut view, "r1", &[11, 66]);
        reports(&mut view, "r2", &[11, 66]);
        assert_eq!(
            lines(&state, &view),
            ["192.0.2.100 of VIP group front, active on d1, is also answered by \
                02:00:c0:00:02:42, which is not a cluster member (seen by r1, r2): find that \
                machine in the switch's MAC table, and remove the address from it"]
        );
        reports(&mut view, "r1", &[12]);
        reports(&mut view, "r2", &[11]);
        let [line] = <[String; 1]>::try_from(lines(&state, &view)).unwrap();
        assert!(
            line.contains("is answered by d2 instead (02:00:c0:00:02:0c on eth0; seen by r1)"),
            "{line}"
        );
    }

    #[test]
    fn virtual_mac_counts_as_the_holders() {
        let (mut state, mut view) = world();
        view.nodes
            .get_mut(&name::<NodeName>("r1"))
            .unwrap()
            .neighbours
            .answers
            .insert(host(100), [Mac([0, 0, 0x5e, 0, 1, 51])].into());
        assert!(
            lines(&state, &view)[0].contains(
                "is answered by 00:00:5e:00:01:33 instead, which is not a cluster member"
            )
        );
        let instance = VrrpInstance { virtual_mac: true, ..VrrpInstance::new(51) };
        state.rules.vips.get_mut(&name::<VipName>("front")).unwrap().vrrp = Some(instance);
        assert_eq!(lines(&state, &view), [""; 0]);
    }

    #[test]
    fn unanswered_vip_and_stale_gateway_are_reported() {
        let (state, mut view) = world();
        reports(&mut view, "r1", &[]);
        view.nodes
            .get_mut(&name::<NodeName>("d1"))
            .unwrap()
            .neighbours
            .stale
            .insert(host(100), host(1));
        let found = reported(&state, &view);
        assert_eq!(
            found.iter().map(|found| &found.kind).collect::<Vec<_>>(),
            [&DisagreementKind::Unanswered, &DisagreementKind::StaleGateway(host(1))]
        );
        let faults = disagreements(&state, &view);
        assert_eq!(
            faults[0].message.split(" (").next(),
            Some("no host answers for 192.0.2.100 of VIP group front, active on d1")
        );
        assert!(faults[1].message.starts_with(
            "gateway 192.0.2.1 replies to d1, but not to its VIP 192.0.2.100 (VIP group front)"
        ));
    }

    #[test]
    fn reports_are_judged_against_the_new_holder() {
        let (state, mut view) = world();
        reports(&mut view, "r1", &[12]);
        holds(&mut view, "d2", Holding::Held { epoch: 2, since_unix_ms: 0 });
        assert_eq!(lines(&state, &view), [""; 0], "two nodes claim it");
        holds(&mut view, "d1", Holding::NotHeld);
        assert_eq!(lines(&state, &view), [""; 0]);
        view.nodes.get_mut(&name::<NodeName>("r1")).unwrap().live = false;
        reports(&mut view, "r1", &[11]);
        assert_eq!(lines(&state, &view), [""; 0], "the reporter is unreachable");
    }
}
