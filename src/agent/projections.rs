//! What one task needs to know, made from what the others know. Pure joins of the replicated state and the gossip view.

use crate::{
    config::AgentConfig,
    gossip::{ClusterView, Facts, NodeState, NodeView},
    guard::protocol::GroupOrder,
    health::track::{TrackFindings, added},
    kernel::fence::Packets,
    model::{
        Fitness, Holding, NodeId, NodeName, Obstacles, Ownership, PublicKey, RealServer, Role, SyncName, Track, VipGroup,
        VipName, node::guard_addr,
    },
    reconcile::{ReconcileReport, VipsReady},
    rules::{ClusterState, security::PeerKeys},
    status::conditions::node::LocalProblem,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

/// Why a node that an administrator has withdrawn takes neither traffic nor VIPs.
const WITHDRAWN: &str = "withdrawn by an administrator";
/// What a node says of one VIP group at most: whether it is in place, who holds it, how fit the node is for it, and that it was moved away.
const ENTRIES_OF_A_GROUP: usize = 4;
/// Why a director never takes a group that names others.
const NOT_NAMED: &str = "not among the directors that the cluster file names with `only`";

/// What this node calls each interface that the rules name. The cluster's word counts, translated where agent.toml does so: `[interfaces]` one by
/// one, `interface` as long as it can only mean one, because all groups are on the same.
pub fn interfaces(state: &ClusterState, config: &AgentConfig) -> BTreeMap<String, String> {
    let named = state.rules.interfaces();
    let default = config.interface.as_deref().filter(|_| named.len() == 1);
    let here = |called: &str| config.interfaces.get(called).map(String::as_str).or(default).unwrap_or(called).to_owned();
    named.into_iter().map(|called| (called.to_owned(), here(called))).collect()
}

/// What this node calls the interface by which directors tell each other of connections, where the rules name one.
pub fn sync_interface(state: &ClusterState, config: &AgentConfig) -> Option<String> {
    let called = state.rules.ipvs.sync.as_ref()?.interface.as_ref()?;
    Some(config.interfaces.get(called).unwrap_or(called).clone())
}

/// That `interface` in agent.toml means nothing here, where it does not.
pub fn unused_interface(state: &ClusterState, config: &AgentConfig) -> Option<LocalProblem> {
    let interface = config.interface.as_ref()?;
    let named = state.rules.interfaces();
    let unmapped: Vec<&str> = named.iter().copied().filter(|named| !config.interfaces.contains_key(*named)).collect();
    let is_ambiguous = named.len() > 1 && unmapped.iter().any(|named| named != interface);
    is_ambiguous.then(|| LocalProblem::InterfaceUnused {
        node: config.node.clone(),
        interface: interface.clone(),
        unmapped: unmapped.into_iter().map(str::to_owned).collect(),
    })
}

/// Every VIP group with the directors that may hold it, best first: those that it prefers, then the others. Groups begin at different ones of these, so that
/// several VIPs spread; those that move together by VRRP begin at the same one.
///
/// `interfaces`: what they are called on this node. It does not stand for groups that need one of the `absent` ones. Who is in maintenance stands for none.
pub fn guard_orders(
    state: &ClusterState,
    me: &NodeName,
    interfaces: &BTreeMap<String, String>,
    absent: &BTreeSet<String>,
) -> Vec<GroupOrder> {
    let mut directors: Vec<(NodeId, &NodeName)> = state.directors().map(|node| (node.id, &node.name)).collect();
    directors.sort_by_key(|(_, name)| *name);
    let own = state.nodes.get(me).map(|node| node.id);
    let groups = state.rules.vips.values().enumerate();
    groups
        .map(|(position, group)| {
            let mut directors = directors.clone();
            let position = first_together(&state.rules.vips, group).unwrap_or(position);
            let first = position.checked_rem(directors.len()).unwrap_or(0);
            directors.rotate_left(first);
            let named = directors.iter().map(|(_, name)| *name).filter(|name| group.preference.allows(name));
            let priority = group.vrrp.as_ref().map(|instance| instance.priority_of(me, &named.collect::<Vec<_>>()));
            let priority = priority.unwrap_or_default();
            directors.sort_by_key(|(_, name)| group.preference.rank(name));
            let may = |name: &NodeName| group.preference.allows(name) && !state.is_in_maintenance(name);
            let mut candidates: Vec<NodeId> = directors.into_iter().filter(|(_, name)| may(name)).map(|(id, _)| id).collect();
            let group = group.with_interfaces(|called| interfaces.get(called).map_or(called, String::as_str).to_owned());
            if group.interfaces().into_iter().any(|interface| absent.contains(interface)) {
                candidates.retain(|id| Some(*id) != own);
            }
            let packets = packets(state, me, &group.name);
            let is_silent = is_silent(state, me, &group.name);
            GroupOrder { group, candidates, packets, is_silent, priority }
        })
        .collect()
}

/// The place of the first group that moves together with this one; `None`: it moves alone.
fn first_together(groups: &BTreeMap<VipName, VipGroup>, group: &VipGroup) -> Option<usize> {
    let sync = sync_of(group)?;
    groups.values().position(|other| sync_of(other) == Some(sync))
}

fn sync_of(group: &VipGroup) -> Option<&SyncName> {
    group.vrrp.as_ref()?.sync.as_ref()
}

/// Adds to the priorities by VRRP what this node's tracks do. Groups that move together keep the same priority, so that a track of one counts for all of them.
///
/// `ownership`: where this node is MASTER, and a track has not been looked at yet, the priority is no lower than it was by an earlier worker.
pub fn weigh(orders: &mut [GroupOrder], tracks: &[Track], findings: &TrackFindings, ownership: &Ownership) {
    let mut together = BTreeMap::<SyncName, Vec<VipName>>::new();
    for GroupOrder { group, .. } in orders.iter() {
        if let Some(sync) = sync_of(group) {
            together.entry(sync.clone()).or_default().push(group.name.clone());
        }
    }
    for GroupOrder { group, priority, .. } in orders.iter_mut().filter(|order| order.group.vrrp.is_some()) {
        let alone = std::slice::from_ref(&group.name);
        let groups = sync_of(group).and_then(|sync| together.get(sync)).map_or(alone, Vec::as_slice);
        let concerned = || tracks.iter().filter(|track| groups.iter().any(|group| track.concerns(group)));
        *priority = priority.with_tracks(added(concerned(), findings));
        let is_known = concerned().all(|track| findings.contains_key(&track.name));
        if let Some(Holding::Master { priority: before, .. }) = ownership.get(&group.name).filter(|_| !is_known) {
            *priority = priority.with_tracks(before.saturating_sub(priority.well).into());
        }
    }
}

/// What becomes of packets for a group's VIPs where a director's lease is over and the address is still there: it may be a real server of the group itself.
fn packets(state: &ClusterState, me: &NodeName, group: &VipName) -> Packets {
    let Some(node) = state.nodes.get(me) else { return Packets::Stop };
    let mut services = state.rules.services.values().filter(|service| service.vip == *group).peekable();
    let forwards = services.peek().is_some();
    let serves = services.any(|service| service.servers.values().any(|server| state.is_at(server, node.addr.ip())));
    match (forwards, serves) {
        (_, true) if node.roles.has(Role::RealServer) => Packets::Take,
        // Without the VIP it does not forward for the service, either (`belongs_here` in src/reconcile/desired.rs).
        (_, true) | (false, false) => Packets::Stop,
        (true, false) => Packets::Forward,
    }
}

/// Whether this node has a group's VIPs on `lo`, as a real server that is sent packets for them: it silences ARP.
fn is_silent(state: &ClusterState, me: &NodeName, group: &VipName) -> bool {
    let Some(node) = state.nodes.get(me).filter(|node| node.roles.has(Role::RealServer)) else { return false };
    let is_here = |server: &RealServer| server.forward.needs_vip() && state.is_at(server, node.addr.ip());
    let mut services = state.rules.services.values().filter(|service| service.vip == *group);
    services.any(|service| service.servers.values().any(is_here))
}

/// What keeps this director, `me`, from taking groups: that they are for others only, that their interface is `absent`, what became of its guard's attempts,
/// or what makes it `unready`.
pub fn obstacles(
    groups: &[GroupOrder],
    me: &NodeName,
    absent: &BTreeSet<String>,
    refused: Obstacles,
    unready: Option<String>,
) -> Obstacles {
    let lacking = groups.iter().filter_map(|GroupOrder { group, .. }| {
        let missing = group.interfaces().into_iter().find(|interface| absent.contains(*interface))?;
        Some((group.name.clone(), format!("no interface {missing}")))
    });
    let unready = unready.iter().flat_map(|why| groups.iter().map(|order| (order.group.name.clone(), why.clone())));
    let others = groups.iter().filter(|order| !order.group.preference.allows(me));
    let others = others.map(|order| (order.group.name.clone(), NOT_NAMED.to_owned()));
    // Later ones replace earlier ones: what is nearest to the cause counts.
    unready.chain(refused).chain(lacking).chain(others).collect()
}

/// That an administrator keeps this director from taking groups, in words.
pub fn in_maintenance(state: &ClusterState, me: &NodeName) -> Option<String> {
    state.is_in_maintenance(me).then(|| format!("in maintenance, until `lvs-agent maintenance off {me}`"))
}

/// Why a director whose guard was told `ready` is not ready, in words; none where it is.
pub fn unready(ready: Option<bool>, report: &ReconcileReport) -> Option<String> {
    if ready == Some(true) {
        return None;
    }
    Some(match &report.error {
        _ if report.ready => "it knows of no server whether it takes traffic".to_owned(),
        Some(trouble) => format!("its kernel is not as the rules want it: {trouble}"),
        None => "its kernel does not have the rules yet".to_owned(),
    })
}

/// What a node says of itself while an administrator has it out of service: no VIP is in place, it takes none, and it knows of no server.
pub fn withdrawn(word: NodeState, state: &ClusterState, config: &AgentConfig) -> NodeState {
    let own = config.address.ip();
    let services = state.rules.services.values();
    let served = services.filter(|service| service.servers.values().any(|server| state.is_at(server, own)));
    let served = served.map(|service| service.vip.clone()).chain(word.in_place.keys().cloned());
    let directs = word.facts.roles.has(Role::Director);
    let groups = state.rules.vips.keys().filter(|_| directs);
    NodeState {
        in_place: served.map(|vip| (vip, Err(WITHDRAWN.to_owned()))).collect(),
        obstacles: groups.map(|vip| (vip.clone(), WITHDRAWN.to_owned())).collect(),
        vip_probes: Default::default(),
        conditions: Vec::new(),
        informed: false,
        facts: Facts { withdrawn: true, ..word.facts.clone() },
        ..word
    }
}

/// That nobody takes the VIPs of this director, where no other one is heard that is in service.
pub fn undirected(state: &ClusterState, view: &ClusterView, me: &NodeName) -> Option<String> {
    let serves = |node: &NodeView| node.live && !node.facts.as_ref().is_some_and(|facts| facts.withdrawn);
    let mut others = view.nodes.iter().filter(|(name, _)| *name != me && !state.is_in_maintenance(name));
    let others = others.any(|(name, node)| state.is_director(name) && serves(node));
    (state.is_director(me) && !others && !state.rules.vips.is_empty()).then(|| {
        format!("{me} was the last director in service that is heard: nobody holds the VIPs until another one is back, or {me} is restarted")
    })
}

/// Who may speak, and with which keys.
pub fn speakers(state: &ClusterState) -> PeerKeys {
    let members = state.nodes.values().map(|node| (node.id, (node.addr, node.key)));
    let names = state.nodes.values().map(|node| (node.name.clone(), node.id));
    let keyring = state.security.keyring.clone();
    PeerKeys { keyring, members: members.collect(), names: names.collect(), entries: entries(state) }
}

/// How many entries a node state may have: one for each server that has a check, and a few for each VIP group.
fn entries(state: &ClusterState) -> usize {
    let checked = state.rules.services.values().map(|service| service.checked_servers().count());
    checked.sum::<usize>() + ENTRIES_OF_A_GROUP * state.rules.vips.len()
}

/// The same for guards: they speak from another port.
pub fn guards(speakers: &PeerKeys) -> BTreeMap<NodeId, (SocketAddr, PublicKey)> {
    speakers.members.iter().map(|(id, (addr, key))| (*id, (guard_addr(*addr), *key))).collect()
}

/// Whether another director that is heard knows of some server whether it takes traffic.
pub fn informed_directors(state: &ClusterState, view: &ClusterView, me: &NodeName) -> bool {
    let holds_some = |name: &NodeName| state.is_director(name) && !state.is_in_maintenance(name);
    view.nodes.iter().any(|(name, node)| name != me && node.live && node.informed && holds_some(name))
}

/// Whether another director could take the group now that is fitter for it than this.
pub fn fitter_director(state: &ClusterState, view: &ClusterView, me: &NodeName, group: &VipName, fitness: Fitness) -> bool {
    view.nodes.iter().filter(|(name, node)| *name != me && node.live && state.is_director(name)).any(|(_, node)| {
        let in_service = node.facts.as_ref().is_some_and(|facts| !facts.withdrawn);
        let of_node = node.less_fit.get(group).map_or(Fitness::WELL, |less| less.fitness);
        // One that has just started has not said anything of the group yet.
        in_service && node.holding.contains_key(group) && !node.obstacles.contains_key(group) && of_node > fitness
    })
}

/// What the guard is told of readiness, if anything: `in_kernel` where the rules are or not. `waited`: nothing is known of any server, and whether it has
/// been so for long. Such a director would answer for a VIP and send nobody anywhere, so it leaves that to one that knows more (`others_know`). If
/// there is none, all are as good as it is.
pub fn readiness(in_kernel: bool, waited: Option<bool>, others_know: bool) -> Option<bool> {
    match waited {
        None => Some(in_kernel),
        // What it was stands: news may be under way.
        Some(false) => None,
        Some(true) => Some(in_kernel && !others_know),
    }
}

/// What each node's agent says of its VIPs.
pub fn in_place(view: &ClusterView) -> BTreeMap<NodeName, VipsReady> {
    view.nodes.iter().map(|(name, node)| (name.clone(), node.in_place.clone())).collect()
}

/// VIP groups, each with a node that holds it.
pub fn held(view: &ClusterView) -> BTreeSet<(VipName, NodeName)> {
    let each = view.nodes.iter().flat_map(|(name, node)| node.holding.iter().map(move |(vip, holding)| (name, vip, holding)));
    each.filter(|(_, _, holding)| holding.is_held()).map(|(name, vip, _)| (vip.clone(), name.clone())).collect()
}

#[cfg(test)]
mod tests;
