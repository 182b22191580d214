//! Keeps a director that `peers` or `priorities` omits from disturbing a VRRP group.

use crate::VrrpLists;
use lvs_cluster::{directors::Directors, gossip::ClusterView};
use lvs_model::{Holding, NodeName, VipName, VrrpInstance, state::ClusterState};
use lvs_vip::guard::protocol::GroupSpec;
use std::{net::IpAddr, sync::Arc};

/// Adds omitted directors to `peers`. If `priorities` lists only earlier members, this node keeps
/// its default priority, but does not preempt them while they are healthy.
pub fn allow_for_omitted(
    specs: &Arc<Vec<GroupSpec>>,
    me: &NodeName,
    state: &ClusterState,
    view: &ClusterView,
) -> Arc<Vec<GroupSpec>> {
    let mut adjusted = specs.clone();
    if !state.is_director(me) {
        return adjusted;
    }
    for (index, GroupSpec { group, .. }) in specs.iter().enumerate() {
        let Some(instance) = &group.vrrp else { continue };
        let configured = state.rules.vips.get(&group.name);
        let Some(lists) = configured.and_then(|group| VrrpLists::for_group(group, state, view))
        else {
            continue;
        };
        let peers = added_peers(&lists, me);
        let defers = !instance.priorities.contains_key(me)
            && lists.ranks_several()
            && is_newcomer(me, instance, state)
            && !may_preempt(&group.name, instance, state, view);
        if (defers || !peers.is_empty())
            && let Some(instance) = &mut Arc::make_mut(&mut adjusted)[index].group.vrrp
        {
            instance.peers.extend(peers);
            instance.preempt &= !defers;
        }
    }
    adjusted
}

/// A site may leave out an original director on purpose, so that it leads by its default priority.
fn is_newcomer(me: &NodeName, instance: &VrrpInstance, state: &ClusterState) -> bool {
    let id = |name| state.nodes.get(name).map(|node| node.id);
    instance.priorities.keys().all(|listed| id(listed) < id(me))
}

/// The guard is more careful while its own address is missing, since keepalived would not send to
/// it. With IPv6 it needs that address, or it would advertise from a link-local one.
fn added_peers(lists: &VrrpLists<'_>, me: &NodeName) -> Vec<IpAddr> {
    let mut omitted = lists.omitted_peers();
    omitted.retain(|(node, address)| *node != me || (address.is_ipv6() && lists.has_several()));
    omitted.into_iter().map(|(_, address)| address).collect()
}

/// True if the MASTER has fallen below its listed priority, or is not listed either.
fn may_preempt(
    group: &VipName,
    instance: &VrrpInstance,
    state: &ClusterState,
    view: &ClusterView,
) -> bool {
    let Some(master) = Directors::new(state, view).latest_holder(group) else { return false };
    let holding = view.nodes.get(master).and_then(|node| node.holding.get(group));
    let Some(Holding::Master { priority, .. }) = holding else { return false };
    instance.priorities.get(master).is_none_or(|listed| priority < listed)
}
