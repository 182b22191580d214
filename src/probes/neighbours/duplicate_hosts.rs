//! Remembers the machines that have answered for a leased VIP beside its holder, such as a real
//! server without `arp_ignore`. Fallback mode must not take one for a director that has the lease.

use super::{
    disagreement::{Disagreement, DisagreementKind},
    lookup::owner,
};
use lvs_cluster::gossip::ClusterView;
use lvs_model::{Mac, VipGroup, state::ClusterState};
use std::{collections::BTreeSet, net::IpAddr};

/// Keeps the message to the guard small.
const MAX_DUPLICATE_HOSTS: usize = 1024;

/// `known` with the duplicate hosts in `found`. One stays when its reports end, as they do with the
/// holder. One real server's word is not enough.
pub fn updated(
    known: &BTreeSet<(IpAddr, Mac)>,
    found: &[Disagreement],
    state: &ClusterState,
    view: &ClusterView,
) -> BTreeSet<(IpAddr, Mac)> {
    let mut duplicate_hosts = known.clone();
    for Disagreement { kind, addresses, seen_by, .. } in found {
        if let DisagreementKind::OtherHost { mac, holder_too: true, .. } = kind
            && (seen_by.len() > 1 || seen_by.iter().any(|node| state.is_director(node)))
        {
            duplicate_hosts.extend(addresses.iter().map(|address| (*address, *mac)));
        }
    }
    let is_leased = |address: &IpAddr| {
        let has_it = |group: &VipGroup| group.needs_lease() && group.addresses.contains(address);
        state.rules.vips.values().any(has_it)
    };
    let is_director = |mac: Mac| owner(view, mac).is_some_and(|(node, _)| state.is_director(node));
    duplicate_hosts.retain(|(address, mac)| is_leased(address) && !is_director(*mac));
    duplicate_hosts.into_iter().take(MAX_DUPLICATE_HOSTS).collect()
}

#[cfg(test)]
mod tests {
    use super::{
        super::{
            disagreement::reported,
            probers::tests::{mac, world},
        },
        *,
    };
    use lvs_model::{
        NodeName,
        state::fixture::{host, name},
    };

    /// The duplicate_hosts after `node` has seen these MAC addresses answer. d1 has 11, and d2 has 12.
    fn after(node: &str, macs: &[u8]) -> BTreeSet<(IpAddr, Mac)> {
        let (state, mut view) = world();
        let peer = view.nodes.get_mut(&name::<NodeName>(node)).unwrap();
        peer.neighbours.answers.insert(host(100), macs.iter().map(|n| mac(*n)).collect());
        let known = updated(&BTreeSet::new(), &reported(&state, &view), &state, &view);
        updated(&known, &[], &state, &view)
    }

    #[test]
    fn only_other_machines_that_answer_beside_the_holder_count() {
        assert_eq!(after("d2", &[11, 66]), [(host(100), mac(66))].into());
        assert!(after("d2", &[66]).is_empty(), "the holder's MAC address may have changed");
        assert!(after("d2", &[11, 12]).is_empty());
        assert!(after("r1", &[11, 66]).is_empty());
    }
}
