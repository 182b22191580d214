//! Finds addresses of BGP groups that their own LAN cannot reach.

use lvs_cluster::gossip::ClusterView;
use lvs_model::{
    VipGroup, host_prefix,
    state::{ClusterState, Warning},
};

/// Warns of an address of a BGP group in a director's own network.
pub fn on_link(state: &ClusterState, view: &ClusterView, group: &VipGroup) -> Option<Warning> {
    state.directors().filter(|_| group.mode.uses_bgp()).find_map(|node| {
        let lans = view.nodes.get(&node.name)?.neighbours.lans.values();
        let networks = lans.flat_map(|lan| &lan.networks);
        networks.filter(|network| network.length < host_prefix(&network.address)).find_map(
            |network| {
                Some(Warning::BgpVipIsOnLink {
                    vip: group.name.clone(),
                    address: *group.addresses.iter().find(|address| network.contains(**address))?,
                    node: node.name.clone(),
                    network: network.to_string(),
                })
            },
        )
    })
}
