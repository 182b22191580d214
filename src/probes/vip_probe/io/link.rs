//! Tests whether a prober is on the VIP's network, by ARP or neighbour discovery.

use super::host::ProbeOrigin;
use lvs_cluster::gossip::ClusterView;
use lvs_kernel::io::gateways;
use lvs_model::state::ClusterState;
use lvs_vip::guard::arp_probe::{Targets, resolve_owners};
use std::{collections::BTreeSet, net::IpAddr, time::Duration};

/// The most members, and the most gateways, that are asked.
const MAX_ASKED: usize = 3;
/// The longest wait for the ARP budget.
const PATIENCE: Duration = Duration::from_secs(2);

/// The live members' addresses, those of directors first.
pub fn member_addresses(state: &ClusterState, view: &ClusterView) -> Vec<IpAddr> {
    let mut live = Vec::from_iter(view.nodes.iter().filter(|(_, peer)| peer.live));
    live.sort_by_key(|(name, _)| !state.is_director(name));
    let networks = live.into_iter().filter_map(|(_, peer)| peer.network.as_ref());
    networks.flat_map(|network| &network.addresses).copied().collect()
}

/// Whether neither the VIP, nor a member, nor a gateway replies on the VIP's network. The VIP alone
/// would also be silent if its holder had lost that network, or dropped its address family.
pub async fn is_cut_off(origin: &ProbeOrigin, vip: IpAddr) -> bool {
    let Some(link) = origin.addresses.iter().find(|own| own.is_in_network(vip)) else {
        return false;
    };
    let own = Vec::from_iter(origin.addresses.iter().filter(|own| own.index == link.index));
    let is_cluster_link = own.iter().any(|own| Some(own.address) == origin.cluster_address);
    // The guard of a node that hears nobody uses up the ARP budget, so an address that could not be
    // asked for is silent. The cluster's own link is known to work, though.
    let is_silent = async |addresses: BTreeSet<IpAddr>| {
        let replies = resolve_owners(&link.interface, &addresses, Targets::Servers, PATIENCE).await;
        replies.is_ok_and(|replies| {
            replies.values().all(BTreeSet::is_empty)
                && (replies.len() == addresses.len() || !is_cluster_link)
        })
    };
    if !is_silent([vip].into()).await {
        return false;
    }
    let is_neighbour = |member: &&IpAddr| {
        own.iter().any(|own| own.is_in_network(**member))
            && own.iter().all(|own| own.address != **member)
    };
    let routers = gateways(&link.interface, &own.iter().map(|own| own.address).collect());
    let mut others = BTreeSet::new();
    others.extend(origin.members.iter().filter(is_neighbour).take(MAX_ASKED));
    others.extend(routers.unwrap_or_default().entries.into_iter().take(MAX_ASKED));
    is_silent(others).await
}
