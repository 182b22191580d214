//! Looks up the owners of addresses in the gossip view.

use lvs_cluster::gossip::ClusterView;
use lvs_model::{Mac, NodeName};
use std::net::IpAddr;

/// The member and interface that have a MAC address.
pub fn owner(view: &ClusterView, mac: Mac) -> Option<(&NodeName, &str)> {
    view.nodes.iter().find_map(|(node, peer)| {
        let (interface, _) = peer.neighbours.lans.iter().find(|(_, lan)| lan.mac == mac)?;
        Some((node, interface.as_str()))
    })
}

/// An address of `holder` on the network of this node's `interface`.
pub fn address_on_link(
    view: &ClusterView,
    me: &NodeName,
    interface: &str,
    holder: &NodeName,
) -> Option<IpAddr> {
    let lan = view.nodes.get(me)?.neighbours.lans.get(interface)?;
    let addresses = &view.nodes.get(holder)?.network.as_ref()?.addresses;
    addresses.iter().copied().find(|address| lan.contains(*address))
}
