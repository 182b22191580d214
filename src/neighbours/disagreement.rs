//! What neighbours say of VIPs that does not fit their holder: who answers instead or besides, and which gateway looks elsewhere. Pure.

use super::seen::{holders, owner};
use crate::{
    gossip::{ClusterView, NodeView},
    model::{Mac, NodeName, Problem, Severity, Subject, VipGroup, VipName},
    rules::ClusterState,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::{self, Display},
    net::IpAddr,
};

/// Names and addresses in one line, as many as stay readable.
const NAMED: usize = 4;
/// What to look at where a machine answers by ARP for an address that it has on another interface.
const ARP_SILENCE: &str = "whether something has changed `net.ipv4.conf.*.arp_ignore`";

/// Who is taken for the holder.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Mistaken {
    /// A machine that answers for it.
    Answers {
        /// Its Ethernet address.
        mac: Mac,
        /// The member and the interface that have it; `None`: it is no member's.
        owner: Option<(NodeName, String)>,
        /// The holder answers as well.
        besides: bool,
    },
    /// Nobody answers.
    Nobody,
    /// Whoever this gateway takes for it: it answers the holder's own address, and not the VIP.
    Gateway(IpAddr),
}

/// The addresses of a group for which neighbours take the same one for the holder.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Disagreement {
    /// The group.
    pub group: VipName,
    /// Who holds it.
    pub holder: NodeName,
    /// Who is taken for the holder.
    pub mistaken: Mistaken,
    /// Which addresses.
    pub addresses: BTreeSet<IpAddr>,
    /// The members that have found it.
    pub seen_by: BTreeSet<NodeName>,
}

/// All that members that are heard say now.
pub fn disagreements(state: &ClusterState, view: &ClusterView) -> Vec<Disagreement> {
    let is_amiss = |heard: &NodeView| heard.live && !(heard.neighbours.answers.is_empty() && heard.neighbours.stale.is_empty());
    let saying: Vec<(&NodeName, &NodeView)> =
        view.nodes.iter().filter(|(node, heard)| is_amiss(heard) && state.nodes.contains_key(*node)).collect();
    if saying.is_empty() {
        return Vec::new();
    }
    let holders = holders(state, view);
    let held = state.rules.vips.values().filter_map(|group| Some((group, holders.get(&group.name)?.node)));
    let held: BTreeMap<IpAddr, (&VipName, &NodeName)> =
        held.flat_map(|(group, holder)| group.addresses.iter().map(move |vip| (*vip, (&group.name, holder)))).collect();
    let mut found = BTreeMap::<(&VipName, &NodeName, Mistaken), (BTreeSet<IpAddr>, BTreeSet<NodeName>)>::new();
    for (node, heard) in saying {
        let mut note = |vip: &IpAddr, group, holder, mistaken| {
            let (addresses, seen_by) = found.entry((group, holder, mistaken)).or_default();
            addresses.insert(*vip);
            seen_by.insert(node.clone());
        };
        for (vip, macs) in &heard.neighbours.answers {
            if let Some((group, holder)) = held.get(vip).filter(|(_, holder)| *holder != node) {
                let virtual_mac = state.rules.vips.get(*group).and_then(VipGroup::virtual_mac);
                mistaken(view, (*holder, virtual_mac), macs).into_iter().for_each(|who| note(vip, *group, *holder, who));
            }
        }
        for (vip, gateway) in &heard.neighbours.stale {
            if let Some((group, holder)) = held.get(vip).filter(|(_, holder)| *holder == node) {
                note(vip, *group, *holder, Mistaken::Gateway(*gateway));
            }
        }
    }
    let named = found.into_iter().map(|((group, holder, mistaken), (addresses, seen_by))| Disagreement {
        group: group.clone(),
        holder: holder.clone(),
        mistaken,
        addresses,
        seen_by,
    });
    named.collect()
}

/// Those that answer and are not the holder, who may do so by the group's own Ethernet address.
fn mistaken(view: &ClusterView, (holder, virtual_mac): (&NodeName, Option<Mac>), macs: &BTreeSet<Mac>) -> Vec<Mistaken> {
    if macs.is_empty() {
        return vec![Mistaken::Nobody];
    }
    let lans = view.nodes.get(holder).map(|heard| &heard.neighbours.lans);
    let is_holders = |mac: &Mac| virtual_mac == Some(*mac) || lans.is_some_and(|lans| lans.values().any(|lan| lan.mac == *mac));
    let besides = macs.iter().any(is_holders);
    let others = macs.iter().filter(|mac| !is_holders(mac));
    let named = others.map(|mac| {
        let owner = owner(view, *mac).map(|(node, interface)| (node.clone(), interface.to_owned()));
        Mistaken::Answers { mac: *mac, owner, besides }
    });
    named.collect()
}

/// One line for `status`, with the next step.
impl Problem for Disagreement {
    fn code(&self) -> &'static str {
        match self.mistaken {
            Mistaken::Answers { .. } => "vip_address_conflict",
            Mistaken::Nobody => "vip_unanswered",
            Mistaken::Gateway(_) => "gateway_entry_stale",
        }
    }

    fn severity(&self) -> Severity {
        match self.mistaken {
            Mistaken::Answers { .. } | Mistaken::Gateway(_) => Severity::Critical,
            // The fault may be on the side of the node that has looked.
            Mistaken::Nobody => Severity::Warning,
        }
    }

    fn subject(&self) -> Subject {
        Subject::Vip(self.group.clone())
    }

    fn fix(&self) -> String {
        let (by, silence) = match (self.addresses.iter().any(IpAddr::is_ipv4), self.addresses.iter().any(IpAddr::is_ipv6)) {
            (true, true) => ("ARP or neighbour discovery", ARP_SILENCE),
            (_, false) => ("ARP", ARP_SILENCE),
            (false, true) => ("neighbour discovery", "`ip -6 neighbour show proxy`"),
        };
        match self.mistaken {
            Mistaken::Answers { owner: Some(_), .. } => format!("see there whether the agent runs, `ip address`, and {silence}"),
            Mistaken::Answers { owner: None, .. } => {
                "find that machine by the switch's table of Ethernet addresses, and take the address off it".to_owned()
            }
            Mistaken::Nobody => {
                format!("see whether frames pass between them, and whether something on {} filters {by}", self.holder)
            }
            Mistaken::Gateway(_) => {
                "clear the gateway's entry of the VIP (`ip neighbour`), and see whether it filters what comes from there"
                    .to_owned()
            }
        }
    }

    fn node(&self) -> Option<NodeName> {
        match &self.mistaken {
            Mistaken::Answers { owner, .. } => owner.as_ref().map(|(node, _)| node.clone()),
            Mistaken::Nobody | Mistaken::Gateway(_) => Some(self.holder.clone()),
        }
    }

    /// Covers a failover, when neighbours report the new holder before gossip does.
    fn grace(&self) -> std::time::Duration {
        std::time::Duration::from_secs(2)
    }
}

impl Display for Disagreement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { group, holder, mistaken, addresses, seen_by } = self;
        let (vips, seen_by) = (listed(addresses), listed(seen_by));
        match mistaken {
            Mistaken::Answers { mac, owner, besides } => {
                let answered = if *besides { "also answered" } else { "answered" };
                let instead = if *besides { "" } else { " instead" };
                write!(f, "{vips} of VIP group {group}, which {holder} holds, is {answered} by ")?;
                match owner {
                    Some((node, interface)) => write!(f, "{node}{instead} ({mac}, its {interface}; seen by {seen_by})"),
                    None => write!(f, "{mac}{instead}, which is no member's (seen by {seen_by})"),
                }
            }
            Mistaken::Nobody => {
                write!(f, "nobody answers for {vips} of VIP group {group}, which {holder} holds (seen by {seen_by})")
            }
            Mistaken::Gateway(gateway) => {
                write!(f, "gateway {gateway} answers {holder}, but not {vips} of VIP group {group}, which it holds")
            }
        }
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
        super::askers::tests::{holds, mac, world},
        *,
    };
    use crate::{
        model::{Holding, VrrpInstance},
        rules::fixture::{host, name},
    };

    fn says(view: &mut ClusterView, node: &str, macs: &[u8]) {
        let heard = view.nodes.get_mut(&name::<NodeName>(node)).unwrap();
        heard.neighbours.answers.insert(host(100), macs.iter().map(|n| mac(*n)).collect());
    }

    fn lines(state: &ClusterState, view: &ClusterView) -> Vec<String> {
        disagreements(state, view).iter().map(Problem::line).collect()
    }

    #[test]
    fn a_stranger_is_named_by_its_ethernet_address_and_a_member_by_its_name() {
        let (state, mut view) = world();
        assert_eq!(lines(&state, &view), [""; 0]);
        says(&mut view, "r1", &[11, 66]);
        says(&mut view, "r2", &[11, 66]);
        assert_eq!(
            lines(&state, &view),
            [
                "192.0.2.100 of VIP group front, which d1 holds, is also answered by 02:00:c0:00:02:42, which is no member's (seen by r1, r2): find that machine by the switch's table of Ethernet addresses, and take the address off it"
            ]
        );
        says(&mut view, "r1", &[12]);
        says(&mut view, "r2", &[11]);
        let [line] = <[String; 1]>::try_from(lines(&state, &view)).unwrap();
        assert!(line.contains("is answered by d2 instead (02:00:c0:00:02:0c, its eth0; seen by r1)"), "{line}");
    }

    #[test]
    fn the_groups_own_ethernet_address_is_its_holders() {
        let (mut state, mut view) = world();
        view.nodes
            .get_mut(&name::<NodeName>("r1"))
            .unwrap()
            .neighbours
            .answers
            .insert(host(100), [Mac([0, 0, 0x5e, 0, 1, 51])].into());
        assert!(lines(&state, &view)[0].contains("is answered by 00:00:5e:00:01:33 instead, which is no member's"));
        let instance = VrrpInstance { virtual_mac: true, ..VrrpInstance::new(51) };
        state.rules.vips.get_mut(&name::<VipName>("front")).unwrap().vrrp = Some(instance);
        assert_eq!(lines(&state, &view), [""; 0]);
    }

    #[test]
    fn that_nobody_answers_and_that_a_gateway_looks_elsewhere_is_told() {
        let (state, mut view) = world();
        says(&mut view, "r1", &[]);
        view.nodes.get_mut(&name::<NodeName>("d1")).unwrap().neighbours.stale.insert(host(100), host(1));
        let found = disagreements(&state, &view);
        assert_eq!(
            found.iter().map(|found| &found.mistaken).collect::<Vec<_>>(),
            [&Mistaken::Nobody, &Mistaken::Gateway(host(1))]
        );
        assert_eq!(
            found[0].to_string().split(" (").next(),
            Some("nobody answers for 192.0.2.100 of VIP group front, which d1 holds")
        );
        assert!(found[1].to_string().starts_with("gateway 192.0.2.1 answers d1, but not 192.0.2.100 of VIP group front"));
    }

    #[test]
    fn what_was_said_before_a_move_is_measured_by_the_new_holder() {
        let (state, mut view) = world();
        says(&mut view, "r1", &[12]);
        holds(&mut view, "d2", Holding::Held { epoch: 2, since_unix_ms: 0 });
        assert_eq!(lines(&state, &view), [""; 0], "two say that they hold it");
        holds(&mut view, "d1", Holding::NotHeld);
        assert_eq!(lines(&state, &view), [""; 0]);
        view.nodes.get_mut(&name::<NodeName>("r1")).unwrap().live = false;
        says(&mut view, "r1", &[11]);
        assert_eq!(lines(&state, &view), [""; 0], "it is not heard any more");
    }
}
