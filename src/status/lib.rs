//! Builds the response to `GET /v1/status` from the worker's state, without I/O.
//!
//! - `conditions` finds the problems that follow from the state and from gossip, and orders all.
//! - `warnings` and `impact` say what a change would do, and `rollout` how far it has got.
//! - `traffic` and `totals` add IPVS's counters.
//! - Each other module fills in the part of the status that it is named after.

mod bgp;
mod conditions;
mod degraded;
mod down_cause;
mod external;
mod impact;
mod maintenance;
mod majority;
mod on_link;
mod placement;
mod rollout;
mod security;
mod server_warnings;
mod services;
mod totals;
mod traffic;
mod unheld;
mod upgrade;
mod vip_probe;
mod vrrp;
mod warnings;
#[cfg(any(test, feature = "testing"))]
pub mod world;

pub use conditions::{
    Lasted, StartTimes, notes,
    own::{RETRIES, kernel_fault},
    start_times,
};
pub use impact::{Impact, emptied_by_rollback, removed};
pub use maintenance::{consequences, override_notes, overrides};
pub use placement::hindrance;
pub use rollout::rollout;
pub use totals::TrafficTotals;
pub use traffic::{TableResult, TableSample, active_directors, add_active, add_share, add_table};
pub use upgrade::status as upgrade_status;
pub use warnings::warnings;

use lvs_api::status::{ClusterStatus, MissingVip, NodeStatus, Status, VipMode, VipStatus};
use lvs_base::clock::unix_ms;
use lvs_cluster::{
    directors::{Directors, HolderClaim},
    gossip::ClusterView,
    raft::RaftView,
};
use lvs_host::InterfaceProblem;
use lvs_model::{
    Condition, NodeId, NodeName, Roles, ServiceName, VipGroup,
    state::{ClusterState, Target},
    verdict::Observation,
};
use lvs_reconcile::ReconcileReport;
use std::{collections::BTreeMap, time::Duration};

/// Everything from which a status is built.
pub struct StatusInput<'a> {
    pub me: &'a NodeName,
    pub state: &'a ClusterState,
    pub view: &'a ClusterView,
    pub raft: &'a RaftView,
    pub report: &'a ReconcileReport,
    /// This node's health check results.
    pub own: &'a BTreeMap<Target, Observation>,
    /// The reason why each member is or is not a Raft voter.
    pub voters_why: &'a BTreeMap<NodeName, String>,
    /// The roles in this node's agent.toml.
    pub configured: &'a Roles,
    /// Mismatches between the cluster configuration and this node's agent.toml or interfaces.
    pub interfaces: &'a [InterfaceProblem],
    /// The conditions that this node's tasks have posted.
    pub posted: &'a [Condition],
    /// The start times of the conditions in the last status.
    pub start_times: &'a StartTimes,
    pub lasted: &'a Lasted,
    pub unix_now: Duration,
    /// Limits the status to this service.
    pub service: Option<&'a ServiceName>,
}

impl<'a> StatusInput<'a> {
    pub const fn directors(&self) -> Directors<'a> {
        Directors::new(self.state, self.view)
    }

    /// True from this node's admission until it has received the state that lists it.
    fn is_joining(&self) -> bool {
        !self.raft.loaded && !self.state.nodes.contains_key(self.me)
    }
}

/// The status of a member.
pub fn status(input: &StatusInput<'_>) -> Status {
    with_services(input, services::list(input, services::LISTED_SERVERS))
}

/// The VIP groups alone.
pub fn vip_statuses(input: &StatusInput<'_>) -> Vec<VipStatus> {
    let rules = &input.state.rules;
    let on_one = input.state.rules.is_on_one_interface();
    rules.vips.values().map(|group| vip_status(input, group, on_one)).collect()
}

/// The status with every service, however many servers there are.
pub fn complete(input: &StatusInput<'_>) -> Status {
    with_services(input, services::list(input, usize::MAX))
}

/// The status without its list of services.
pub fn summary(input: &StatusInput<'_>) -> Status {
    with_services(input, services::list(input, 0))
}

fn with_services(
    input: &StatusInput<'_>,
    services::ServiceList { services, counts, pools }: services::ServiceList,
) -> Status {
    let state = input.state;
    let has_one_interface = state.rules.is_on_one_interface();
    let mut status = Status {
        cluster: Some(cluster(input)),
        nodes: state.nodes.values().map(|node| node_status(input, &node.name, node.id)).collect(),
        vips: state
            .rules
            .vips
            .values()
            .map(|group| vip_status(input, group, has_one_interface))
            .collect(),
        services,
        counts,
        foreign: input.report.foreign.iter().map(ToString::to_string).collect(),
        ..Status::not_in_cluster(input.me.clone())
    };
    vip_probe::add_results(input, &mut status.services);
    conditions::add_to(&mut status, input, pools);
    degraded::mark_starting(input, &mut status);
    status
}

fn name_of(state: &ClusterState, id: NodeId) -> Option<NodeName> {
    state.node_by_id(id).map(|node| node.name.clone())
}

fn cluster(input: &StatusInput<'_>) -> ClusterStatus {
    let StatusInput { state, raft, .. } = input;
    let mut voters: Vec<NodeName> =
        raft.voters.iter().filter_map(|id| name_of(state, *id)).collect();
    voters.sort();
    ClusterStatus {
        id: state.cluster_id.clone(),
        revision: state.revision,
        // Raft remembers the last leader, even if it is dead.
        leader: raft.leader.filter(|_| raft.quorum).and_then(|id| name_of(state, id)),
        term: raft.term,
        voters,
        quorum: raft.quorum,
        level: state.level,
        security: security::status(input),
    }
}

fn node_status(input: &StatusInput<'_>, name: &NodeName, id: NodeId) -> NodeStatus {
    let record = &input.state.nodes[name];
    let peer = input.view.nodes.get(name);
    let info = peer.and_then(|node| node.info.as_ref());
    let replica = info.map(|info| info.replica).filter(|replica| replica.applied > 0);
    NodeStatus {
        name: name.clone(),
        address: record.addr,
        roles: record.roles.clone(),
        version: info.map(|info| info.version.clone()),
        reachable: peer.is_some_and(|node| node.live),
        voter: input.raft.voters.contains(&id),
        voter_why: input.voters_why.get(name).cloned().unwrap_or_default(),
        zone: record.zone.clone(),
        labels: input.state.labels.get(name).cloned().unwrap_or_default(),
        certificate_expires_unix_s: info
            .and_then(|info| info.key_inventory.certificate_expires_unix_s),
        kernel: info.map_or_default(|info| info.kernel.clone()),
        revision: peer.map_or(0, |node| node.revision),
        withdrawn: info.is_some_and(|info| info.withdrawn),
        maintenance_since_unix_s: input
            .state
            .nodes_in_maintenance
            .get(name)
            .map(|of| of.since_unix_s),
        maintenance_claims: input
            .state
            .nodes_in_maintenance
            .get(name)
            .map_or_default(|of| of.claims.clone()),
        unstarted_units: info.iter().flat_map(|info| &info.unstarted_units).cloned().collect(),
        applied_index: replica.map(|replica| replica.applied),
        state_hash: replica.and_then(|replica| replica.hash).map(|hash| format!("{hash:016x}")),
        tracks: peer.filter(|node| node.live).map_or_default(|node| node.tracks.clone()),
    }
}

fn vip_status(input: &StatusInput<'_>, group: &VipGroup, has_one_interface: bool) -> VipStatus {
    let directors = input.directors();
    let claims = directors.claims(&group.name);
    let newest = claims.first();
    let (in_place, missing) = placement(input, group);
    let vrrp = vrrp::status(input, group);
    let mode = match newest {
        _ if vrrp.is_some() => VipMode::Vrrp,
        Some(HolderClaim { epoch: None, .. }) => VipMode::Fallback,
        Some(_) | None => VipMode::Lease,
    };
    let is_elsewhere = vrrp.as_ref().is_some_and(|vrrp| vrrp.other_master.is_some());
    let could_hold = directors.standbys(group).cloned().collect::<Vec<_>>();
    let moved_off = input
        .view
        .nodes
        .iter()
        .filter(|(_, node)| node.live && node.moved_off.contains(&group.name));
    let network = newest.and_then(|claim| input.view.nodes.get(claim.node)?.network.as_ref());
    let local = |configured: &str| {
        network
            .map_or(configured, |of| of.local_interface(configured, has_one_interface))
            .to_owned()
    };
    let mut status = VipStatus {
        bgp: Vec::new(),
        name: group.name.clone(),
        addresses: group.addresses.iter().copied().collect(),
        interface: local(&group.interface),
        elsewhere: group.elsewhere.iter().map(|(address, on)| (*address, local(on))).collect(),
        mode,
        holder: newest.map(|claim| claim.node.clone()),
        holders: claims.iter().map(|claim| claim.node.clone()).collect(),
        epoch: newest.and_then(|claim| claim.epoch),
        held_ms: newest.map(|claim| unix_ms(input.unix_now).saturating_sub(claim.since_unix_ms)),
        why_unheld: (newest.is_none() && !is_elsewhere).then(|| unheld::why(input, group)),
        cannot_hold: unheld::cannot_hold(input, group, &could_hold),
        could_hold: Some(could_hold),
        role_standbys: directors
            .role_standbys(group)
            .filter(|node| !input.view.holds(node, &group.name))
            .cloned()
            .collect(),
        moved_off: moved_off.map(|(name, _)| name.clone()).collect(),
        less_fit: degraded::directors(input, group),
        traffic: BTreeMap::new(),
        in_place,
        missing,
        vrrp,
    };
    if group.mode.uses_bgp() {
        bgp::complete(input, group, &mut status);
    } else if group.is_external() {
        external::complete(input, &mut status);
    }
    status
}

/// The group's real servers that have the VIP configured, and those that lack it.
fn placement(input: &StatusInput<'_>, group: &VipGroup) -> (Vec<NodeName>, Vec<MissingVip>) {
    let StatusInput { state, view, .. } = input;
    let services = state.rules.services.values().filter(|service| service.vip == group.name);
    let servers =
        services.flat_map(|service| service.servers.values()).filter(|server| !server.agentless);
    let expected: std::collections::BTreeSet<&NodeName> =
        servers.filter_map(|server| state.node_of(server)).map(|node| &node.name).collect();
    let mut in_place = Vec::new();
    let mut missing = Vec::new();
    for node in expected {
        match view.nodes.get(node).and_then(|peer| peer.in_place.get(&group.name)) {
            Some(Ok(())) => in_place.push(node.clone()),
            Some(Err(why)) => missing.push(MissingVip { node: node.clone(), why: why.clone() }),
            None => missing.push(MissingVip {
                node: node.clone(),
                why: "not yet reported by its agent".to_owned(),
            }),
        }
    }
    (in_place, missing)
}

#[cfg(test)]
mod tests;
