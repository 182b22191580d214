//! Pure functions that derive the tasks' inputs from the replicated state and the gossip view.

use crate::status::conditions::node::LocalProblem;
use lvs_cluster::gossip::{ClusterView, NodeInfo, NodeState, NodeView};
use lvs_dataplane::{
    kernel::fence::Packets,
    reconcile::{ReconcileReport, VipsReady},
};
use lvs_health::{TrackStates, priority_delta_of};
use lvs_model::{
    Fitness, HoldBlockers, Holding, NodeId, NodeName, Ownership, PublicKey, RealServer, Role,
    SyncName, Track, VipGroup, VipName,
    config::AgentConfig,
    guard_addr,
    state::{ClusterState, security::PeerKeys},
};
use lvs_vip::guard::protocol::GroupSpec;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

/// The reason that a withdrawn node gives for taking neither traffic nor VIPs.
const WITHDRAWN: &str = "withdrawn by an administrator";
/// Maximum gossip entries per VIP group: VIP readiness, holding, fitness, and whether it was moved
/// away.
const ENTRIES_PER_GROUP: usize = 4;
/// The reason that a director gives for a group whose `only` excludes it.
const NOT_ALLOWED: &str = "not listed in the group's `only`";

/// Maps each configured interface name to its local name. `[interfaces]` in agent.toml renames them
/// individually; `interface` applies only if all groups use the same one.
pub fn interfaces(state: &ClusterState, config: &AgentConfig) -> BTreeMap<String, String> {
    let named = state.rules.interfaces();
    let default = config.interface.as_deref().filter(|_| named.len() == 1);
    let here = |configured: &str| {
        config
            .interfaces
            .get(configured)
            .map(String::as_str)
            .or(default)
            .unwrap_or(configured)
            .to_owned()
    };
    named.into_iter().map(|configured| (configured.to_owned(), here(configured))).collect()
}

/// The local name of the connection sync interface, if one is configured.
pub fn sync_interface(state: &ClusterState, config: &AgentConfig) -> Option<String> {
    let configured = state.rules.ipvs.sync.as_ref()?.interface.as_ref()?;
    Some(config.interfaces.get(configured).unwrap_or(configured).clone())
}

/// Reports an `interface` in agent.toml that is ignored because it is ambiguous.
pub fn unused_interface(state: &ClusterState, config: &AgentConfig) -> Option<LocalProblem> {
    let interface = config.interface.as_ref()?;
    let named = state.rules.interfaces();
    let unmapped: Vec<&str> =
        named.iter().copied().filter(|named| !config.interfaces.contains_key(*named)).collect();
    let is_ambiguous = named.len() > 1 && unmapped.iter().any(|named| named != interface);
    is_ambiguous.then(|| LocalProblem::InterfaceUnused {
        node: config.node.clone(),
        interface: interface.clone(),
        unmapped: unmapped.into_iter().map(str::to_owned).collect(),
    })
}

/// Returns every VIP group with its candidate directors, best first: the preferred ones, then the
/// rest. Each group starts at a different director to spread the VIPs, except groups in one VRRP
/// sync group.
///
/// `interfaces` maps to local names. This node is no candidate for groups that need an `absent`
/// interface. Nodes in maintenance are no candidates at all.
pub fn group_specs(
    state: &ClusterState,
    me: &NodeName,
    interfaces: &BTreeMap<String, String>,
    absent: &BTreeSet<String>,
) -> Vec<GroupSpec> {
    let mut directors: Vec<(NodeId, &NodeName)> =
        state.directors().map(|node| (node.id, &node.name)).collect();
    directors.sort_by_key(|(_, name)| *name);
    let own = state.nodes.get(me).map(|node| node.id);
    let groups = state.rules.vips.values().enumerate();
    groups
        .map(|(position, group)| {
            let mut directors = directors.clone();
            let position = sync_group_position(&state.rules.vips, group).unwrap_or(position);
            let first = position.checked_rem(directors.len()).unwrap_or(0);
            directors.rotate_left(first);
            let named = directors
                .iter()
                .map(|(_, name)| *name)
                .filter(|name| group.preference.allows(name));
            let priority = group
                .vrrp
                .as_ref()
                .map(|instance| instance.priority_of(me, &named.collect::<Vec<_>>()));
            let priority = priority.unwrap_or_default();
            directors.sort_by_key(|(_, name)| group.preference.rank(name));
            let may =
                |name: &NodeName| group.preference.allows(name) && !state.is_in_maintenance(name);
            let mut candidates: Vec<NodeId> =
                directors.into_iter().filter(|(_, name)| may(name)).map(|(id, _)| id).collect();
            let group = group.with_interfaces(|configured| {
                interfaces.get(configured).map_or(configured, String::as_str).to_owned()
            });
            if group.interfaces().into_iter().any(|interface| absent.contains(interface)) {
                candidates.retain(|id| Some(*id) != own);
            }
            let packets = packets(state, me, &group.name);
            let suppresses_arp = suppresses_arp(state, me, &group.name);
            GroupSpec { group, candidates, packets, is_silent: suppresses_arp, priority }
        })
        .collect()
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
    findings: &TrackStates,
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
        let concerned =
            || tracks.iter().filter(|track| groups.iter().any(|group| track.applies_to(group)));
        *priority = priority.with_tracks(priority_delta_of(concerned(), findings));
        let is_known = concerned().all(|track| findings.contains_key(&track.name));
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
    let serves = services.any(|service| {
        service.servers.values().any(|server| state.is_server_at(server, node.addr.ip()))
    });
    match (forwards, serves) {
        (_, true) if node.roles.has(Role::RealServer) => Packets::Take,
        // A director that serves the group itself has its services in IPVS only while it holds the
        // VIP.
        (_, true) | (false, false) => Packets::Stop,
        (true, false) => Packets::Forward,
    }
}

/// Returns true if this node has the group's VIPs on `lo` as a real server, and so suppresses ARP.
fn suppresses_arp(state: &ClusterState, me: &NodeName, group: &VipName) -> bool {
    let Some(node) = state.nodes.get(me).filter(|node| node.roles.has(Role::RealServer)) else {
        return false;
    };
    let is_here = |server: &RealServer| {
        server.forward.needs_vip() && state.is_server_at(server, node.addr.ip())
    };
    let mut services = state.rules.services.values().filter(|service| service.vip == *group);
    services.any(|service| service.servers.values().any(is_here))
}

/// The reasons why this director cannot take each group: `only`, an `absent` interface, the guard's
/// failed attempts, or being `unready`.
pub fn hold_blockers(
    groups: &[GroupSpec],
    me: &NodeName,
    absent: &BTreeSet<String>,
    refused: HoldBlockers,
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
    let others = others.map(|spec| (spec.group.name.clone(), NOT_ALLOWED.to_owned()));
    // Later entries replace earlier ones, so the most specific cause wins.
    not_ready_reason.chain(refused).chain(lacking).chain(others).collect()
}

/// The reason to report if this director is in maintenance.
pub fn in_maintenance(state: &ClusterState, me: &NodeName) -> Option<String> {
    state
        .is_in_maintenance(me)
        .then(|| format!("in maintenance until `lvs-agent maintenance off {me}`"))
}

/// The reason why this director is not ready; `None` if it is.
pub fn not_ready_reason(ready: Option<bool>, report: &ReconcileReport) -> Option<String> {
    if ready == Some(true) {
        return None;
    }
    Some(match &report.error {
        _ if report.ready => "waiting for the first health check results".to_owned(),
        Some(trouble) => format!("cannot program the kernel: {trouble}"),
        None => "the kernel is not programmed yet".to_owned(),
    })
}

/// Adjusts a withdrawn node's state: no VIP is ready, it takes none, and it has no health results.
pub fn withdrawn(node_state: NodeState, state: &ClusterState, config: &AgentConfig) -> NodeState {
    let own = config.address.ip();
    let services = state.rules.services.values();
    let served = services
        .filter(|service| service.servers.values().any(|server| state.is_server_at(server, own)));
    let served =
        served.map(|service| service.vip.clone()).chain(node_state.in_place.keys().cloned());
    let directs = node_state.info.roles.has(Role::Director);
    let groups = state.rules.vips.keys().filter(|_| directs);
    NodeState {
        in_place: served.map(|vip| (vip, Err(WITHDRAWN.to_owned()))).collect(),
        hold_blockers: groups.map(|vip| (vip.clone(), WITHDRAWN.to_owned())).collect(),
        vip_probes: Default::default(),
        conditions: Vec::new(),
        informed: false,
        info: NodeInfo { withdrawn: true, ..node_state.info.clone() },
        ..node_state
    }
}

/// Returns a warning if this is the last reachable director in service.
pub fn last_director_warning(
    state: &ClusterState,
    view: &ClusterView,
    me: &NodeName,
) -> Option<String> {
    let serves =
        |node: &NodeView| node.live && !node.info.as_ref().is_some_and(|facts| facts.withdrawn);
    let mut others =
        view.nodes.iter().filter(|(name, _)| *name != me && !state.is_in_maintenance(name));
    let others = others.any(|(name, node)| state.is_director(name) && serves(node));
    (state.is_director(me) && !others && !state.rules.vips.is_empty()).then(|| {
        format!("{me} was the last reachable director in service: the VIPs are down until another director returns or {me} is restarted")
    })
}

/// The peers that may gossip, and their keys.
pub fn peer_keys(state: &ClusterState) -> PeerKeys {
    let members = state.nodes.values().map(|node| (node.id, (node.addr, node.key)));
    let names = state.nodes.values().map(|node| (node.name.clone(), node.id));
    let keyring = state.security.keyring.clone();
    PeerKeys {
        keyring,
        members: members.collect(),
        names: names.collect(),
        entries: max_entries(state),
    }
}

/// The limit on entries in a node's state: one per checked server and a few per VIP group.
fn max_entries(state: &ClusterState) -> usize {
    let checked = state.rules.services.values().map(|service| service.checked_servers().count());
    checked.sum::<usize>() + ENTRIES_PER_GROUP * state.rules.vips.len()
}

/// The guards' addresses and keys. Guards use their own port.
pub fn guards(peer_keys: &PeerKeys) -> BTreeMap<NodeId, (SocketAddr, PublicKey)> {
    peer_keys.members.iter().map(|(id, (addr, key))| (*id, (guard_addr(*addr), *key))).collect()
}

/// Returns true if another reachable director has health results.
pub fn has_informed_director(state: &ClusterState, view: &ClusterView, me: &NodeName) -> bool {
    let holds_some = |name: &NodeName| state.is_director(name) && !state.is_in_maintenance(name);
    view.nodes
        .iter()
        .any(|(name, node)| name != me && node.live && node.informed && holds_some(name))
}

/// Returns true if another director with a higher fitness could take the group now.
pub fn has_fitter_director(
    state: &ClusterState,
    view: &ClusterView,
    me: &NodeName,
    group: &VipName,
    fitness: Fitness,
) -> bool {
    view.nodes
        .iter()
        .filter(|(name, node)| *name != me && node.live && state.is_director(name))
        .any(|(_, node)| {
            let in_service = node.info.as_ref().is_some_and(|facts| !facts.withdrawn);
            let of_node = node.degraded.get(group).map_or(Fitness::FULL, |less| less.fitness);
            // A director that has just started has not reported on the group yet.
            in_service
                && node.holding.contains_key(group)
                && !node.hold_blockers.contains_key(group)
                && of_node > fitness
        })
}

/// The readiness to send to the guard; `None` leaves it unchanged.
///
/// `in_kernel` is true once the kernel is programmed. `waited` is `Some` while no health result is
/// known, and true after the timeout. Such a director would claim a VIP and forward nothing, so it
/// yields to one that has results (`others_know`), if there is one.
pub fn readiness(in_kernel: bool, waited: Option<bool>, others_know: bool) -> Option<bool> {
    match waited {
        None => Some(in_kernel),
        // Keep the previous readiness: results may be on their way.
        Some(false) => None,
        Some(true) => Some(in_kernel && !others_know),
    }
}

/// The VIP readiness that each node reports.
pub fn in_place(view: &ClusterView) -> BTreeMap<NodeName, VipsReady> {
    view.nodes.iter().map(|(name, node)| (name.clone(), node.in_place.clone())).collect()
}

/// The pairs of a VIP group and a node that holds it.
pub fn held(view: &ClusterView) -> BTreeSet<(VipName, NodeName)> {
    let each = view.nodes.iter().flat_map(|(name, node)| {
        node.holding.iter().map(move |(vip, holding)| (name, vip, holding))
    });
    each.filter(|(_, _, holding)| holding.is_held())
        .map(|(name, vip, _)| (vip.clone(), name.clone()))
        .collect()
}

#[cfg(test)]
mod tests;
