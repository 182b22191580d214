//! Derives the VIP groups that the guard should compete for, and the reasons why it cannot.

use crate::track_order::GroupTracks;
use lvs_cluster::directors::Unable;
use lvs_health::priority_delta_of;
use lvs_kernel::fence::Packets;
use lvs_model::{
    ForwardMethod, GroupMode, HoldBlockers, Holding, NodeId, NodeName, OnQuorumLoss, Ownership,
    Role, SyncName, Track, VipGroup, VipName, VrrpPriority, state::ClusterState,
};
use lvs_vip::guard::protocol::GroupSpec;
use std::collections::{BTreeMap, BTreeSet};

/// Returns every VIP group with its candidate directors, best first: the preferred ones, then the
/// rest. Each group starts at a different director to spread the VIPs, except groups in one VRRP
/// sync group.
///
/// `interfaces` maps to local names, and VRRP's preemption becomes this node's. This node is no
/// candidate for groups that need an `absent` interface. Nodes in maintenance are no candidates at
/// all. Anycast and external groups need no lease, and a routed group needs nothing else from the
/// guard.
pub fn group_specs(
    state: &ClusterState,
    me: &NodeName,
    interfaces: &BTreeMap<String, String>,
    absent: &BTreeSet<String>,
) -> Vec<GroupSpec> {
    let own = state.nodes.get(me).map(|node| node.id);
    let may_be_gateway = is_nat_server(state, me);
    rotations(state)
        .map(|(group, mut directors)| {
            let priority = priority_of(me, group, &directors);
            directors.sort_by_key(|(_, name)| group.preference.rank(name));
            let may = |name: &NodeName| Unable::by_state(state, name, group).is_none();
            let mut candidates: Vec<NodeId> =
                directors.into_iter().filter(|(_, name)| may(name)).map(|(id, _)| id).collect();
            let mut group = group.with_interfaces(|configured| {
                interfaces.get(configured).map_or(configured, String::as_str).to_owned()
            });
            if let Some(instance) = &mut group.vrrp {
                instance.set_preemptions(&[(me.clone(), instance.preemption_of(me))].into());
            }
            if group.mode == GroupMode::Routed {
                // Fallback mode could not probe for another holder.
                group.addresses = BTreeSet::new();
                group.on_quorum_loss = OnQuorumLoss::Release;
            }
            if group.interfaces().into_iter().any(|interface| absent.contains(interface)) {
                candidates.retain(|id| Some(*id) != own);
            }
            let packets = packets(state, me, &group.name);
            let is_silent = state.is_local_server(me, &group.name);
            let failover_wait = state.failover_wait(&group.name);
            GroupSpec {
                group,
                candidates,
                packets,
                is_silent,
                may_be_gateway,
                priority,
                head_start: 0,
                failover_wait,
            }
        })
        .collect()
}

/// The directors in one group's default order.
pub type Rotation<'a> = Vec<(NodeId, &'a NodeName)>;

/// Each group that elects a holder, with its order of directors.
pub fn rotations(state: &ClusterState) -> impl Iterator<Item = (&VipGroup, Rotation<'_>)> {
    let mut directors: Rotation<'_> = state.directors().map(|node| (node.id, &node.name)).collect();
    directors.sort_by_key(|(_, name)| *name);
    let is_elected = |group: &&VipGroup| group.mode != GroupMode::Anycast && !group.is_external();
    let groups = state.rules.vips.values().filter(is_elected).enumerate();
    groups.map(move |(position, group)| {
        let mut directors = directors.clone();
        let position = sync_group_position(&state.rules.vips, group).unwrap_or(position);
        let first = position.checked_rem(directors.len()).unwrap_or(0);
        directors.rotate_left(first);
        (group, directors)
    })
}

/// A director's VRRP priority without its tracks.
pub fn priority_of(director: &NodeName, group: &VipGroup, rotation: &Rotation<'_>) -> VrrpPriority {
    let Some(instance) = &group.vrrp else { return VrrpPriority::default() };
    let names = rotation.iter().map(|(_, name)| *name);
    let allowed: Vec<&NodeName> = names.filter(|name| group.preference.allows(name)).collect();
    instance.priority_of(director, &allowed)
}

fn is_nat_server(state: &ClusterState, me: &NodeName) -> bool {
    let Some(node) = state.nodes.get(me).filter(|node| node.roles.has(Role::RealServer)) else {
        return false;
    };
    let services = state.rules.services.values();
    services.flat_map(|service| state.connected_servers(service)).any(|server| {
        server.forward == ForwardMethod::Nat && state.is_server_at(server, node.addr.ip())
    })
}

/// The position of the first group in this group's VRRP sync group, if it has one.
fn sync_group_position(groups: &BTreeMap<VipName, VipGroup>, group: &VipGroup) -> Option<usize> {
    let sync = sync_of(group)?;
    groups.values().position(|other| sync_of(other) == Some(sync))
}

fn sync_of(group: &VipGroup) -> Option<&SyncName> {
    group.vrrp.as_ref()?.sync.as_ref()
}

/// Applies this node's tracks to the VRRP priorities. Groups in a sync group share one priority, so
/// a track of one affects all.
///
/// If `ownership` shows this node as MASTER and a track has no result yet, the priority stays at
/// least as high as under the previous worker.
pub fn apply_tracks(
    specs: &mut [GroupSpec],
    tracks: &[Track],
    in_effect: &GroupTracks,
    ownership: &Ownership,
) {
    let mut together = BTreeMap::<SyncName, Vec<VipName>>::new();
    for GroupSpec { group, .. } in specs.iter() {
        if let Some(sync) = sync_of(group) {
            together.entry(sync.clone()).or_default().push(group.name.clone());
        }
    }
    for GroupSpec { group, priority, .. } in
        specs.iter_mut().filter(|spec| spec.group.vrrp.is_some())
    {
        let alone = std::slice::from_ref(&group.name);
        let groups =
            sync_of(group).and_then(|sync| together.get(sync)).map_or(alone, Vec::as_slice);
        let Some(track_states) = groups.first().and_then(|first| in_effect.get(first)) else {
            continue;
        };
        let concerned =
            || tracks.iter().filter(|track| groups.iter().any(|group| track.applies_to(group)));
        *priority = priority.with_tracks(priority_delta_of(concerned(), track_states));
        let is_known = concerned().all(|track| track_states.contains_key(&track.name));
        if let Some(Holding::Master { priority: before, .. }) =
            ownership.get(&group.name).filter(|_| !is_known)
        {
            *priority = priority.with_tracks(before.saturating_sub(priority.well).into());
        }
    }
}

/// Decides what happens to a group's packets if the lease expires while the address is still
/// present. The director may also be a real server of the group.
fn packets(state: &ClusterState, me: &NodeName, group: &VipName) -> Packets {
    let Some(node) = state.nodes.get(me) else { return Packets::Stop };
    let mut services =
        state.rules.services.values().filter(|service| service.vip == *group).peekable();
    let forwards = services.peek().is_some();
    let servers = services.flat_map(|service| state.connected_servers(service));
    let own: Vec<_> = servers.filter(|server| state.is_server_at(server, node.addr.ip())).collect();
    let has_operators_vip = own.iter().any(|server| server.agentless && server.forward.needs_vip());
    match (forwards, !own.is_empty()) {
        (_, true) if has_operators_vip || node.roles.has(Role::RealServer) => Packets::Take,
        // A director that serves the group itself has its services in IPVS only while it holds the
        // VIP.
        (_, true) | (false, false) => Packets::Stop,
        (true, false) => Packets::Forward,
    }
}

/// The reasons why this director cannot take each group: `only`, an `absent` interface, the guard's
/// failed attempts, or not being ready.
pub fn hold_blockers(
    groups: &[GroupSpec],
    me: &NodeName,
    absent: &BTreeSet<String>,
    from_guard: HoldBlockers,
    not_ready_reason: Option<String>,
) -> HoldBlockers {
    let lacking = groups.iter().filter_map(|GroupSpec { group, .. }| {
        let missing =
            group.interfaces().into_iter().find(|interface| absent.contains(*interface))?;
        Some((group.name.clone(), format!("interface {missing} is missing")))
    });
    let not_ready_reason = not_ready_reason
        .iter()
        .flat_map(|why| groups.iter().map(|spec| (spec.group.name.clone(), why.clone())));
    let others = groups.iter().filter(|spec| !spec.group.preference.allows(me));
    let others = others.map(|spec| (spec.group.name.clone(), Unable::NotAllowed.to_string()));
    // Later entries replace earlier ones, so the most specific cause wins.
    not_ready_reason.chain(from_guard).chain(lacking).chain(others).collect()
}

/// The reason to report if this director is in maintenance.
pub fn in_maintenance(state: &ClusterState, me: &NodeName) -> Option<String> {
    state.is_in_maintenance(me).then(|| Unable::InMaintenance(me).to_string())
}
