//! Builds the answer to `GET /v1/status` from everything the worker knows. Pure.

mod fallback;
mod less_fit;
pub mod maintenance;
mod majority;
mod noted;
pub mod relocation;
mod replicas;
mod security;
mod services;
pub mod switchover;
mod unheld;
pub mod upgrade;
mod vrrp;
pub mod warnings;

use crate::{
    api::status::{ClusterStatus, MissingVip, NodeStatus, Status, VipMode, VipStatus},
    clock::unix_ms,
    gossip::{ClusterView, NodeView},
    members::removal_check::RemovalCheck,
    model::{Fingerprint, Holding, NodeId, NodeName, Roles, ServiceName, Severity, VipGroup},
    raft::RaftView,
    reconcile::ReconcileReport,
    rules::{ClusterState, Target},
    verdict::Observation,
};
use std::{collections::BTreeMap, time::Duration};

/// A certificate lasts 30 days and is renewed after 20.
const ENDS_SOON: Duration = Duration::from_secs(5 * 86_400);

/// Services without any server in their pool that are named one by one.
const EMPTY_NAMED: usize = 20;

/// The input of a status.
pub struct StatusInput<'a> {
    /// The node whose status it is.
    pub me: &'a NodeName,
    /// The replicated state.
    pub state: &'a ClusterState,
    /// The cluster view of gossip.
    pub view: &'a ClusterView,
    /// The view of this node's Raft.
    pub raft: &'a RaftView,
    /// The last result of reconciling.
    pub report: &'a ReconcileReport,
    /// What this node's probes see.
    pub own: &'a BTreeMap<Target, Observation>,
    /// Why each member votes or does not.
    pub voters_why: &'a BTreeMap<NodeName, String>,
    /// The roles in this node's agent.toml.
    pub configured: &'a Roles,
    /// The parts of this node's agent.toml and interfaces that do not fit the rules, and what its guard sees on these interfaces.
    pub interfaces: &'a [String],
    /// What its guard sees on them besides, which is no problem.
    pub notes: &'a [String],
    /// The failures of this node's certificate renewal.
    pub troubles: &'a [String],
    /// Time now, for ages.
    pub unix_now: Duration,
    /// Only this service is asked for.
    pub service: Option<&'a ServiceName>,
}

/// The status of a member.
pub fn status(sources: &StatusInput<'_>) -> Status {
    let state = sources.state;
    let services::Listed { services, counts, empty } = services::list(sources);
    let mut status = Status {
        cluster: Some(cluster(sources)),
        nodes: state.nodes.values().map(|node| node_status(sources, &node.name, node.id)).collect(),
        vips: state.rules.vips.values().map(|group| vip_status(sources, group)).collect(),
        services,
        counts,
        foreign: sources.report.foreign.iter().map(ToString::to_string).collect(),
        notes: notes(state, sources.raft),
        ..Status::outside(sources.me.clone())
    };
    let misplaced: Vec<String> = status.vips.iter().filter_map(|vip| relocation::note(sources, vip)).collect();
    status.notes.extend(misplaced);
    status.notes.extend(upgrade::note(state, sources.view));
    status.notes.extend(sources.notes.iter().cloned());
    status.problems = problems(sources, &status, &empty);
    status
}

/// What a person should know, and which is no problem.
pub fn notes(state: &ClusterState, raft: &RaftView) -> Vec<String> {
    let maintained = maintenance::note_of_nodes(state).into_iter().chain(maintenance::note(state));
    majority::note(state, &raft.voters).into_iter().chain(maintained).collect()
}

/// What a node that was withdrawn says of itself.
pub const WITHDRAWN_HERE: &str = "withdrawn: `systemctl restart lvs-agent` (or a reboot) puts it back in service";

/// That guard and worker of this node are of different versions.
pub fn other_guard(guard: &str, program: &str) -> Option<String> {
    (guard != program)
        .then(|| format!("the guard of this node runs version {guard}, the program is {program}: run `lvs-agent restart` here"))
}

fn name_of(state: &ClusterState, id: NodeId) -> Option<NodeName> {
    state.node_by_id(id).map(|node| node.name.clone())
}

fn cluster(sources: &StatusInput<'_>) -> ClusterStatus {
    let StatusInput { state, raft, .. } = sources;
    let mut voters: Vec<NodeName> = raft.voters.iter().filter_map(|id| name_of(state, *id)).collect();
    voters.sort();
    ClusterStatus {
        id: state.cluster_id.clone(),
        revision: state.revision,
        leader: raft.leader.and_then(|id| name_of(state, id)),
        term: raft.term,
        voters,
        quorum: raft.quorum,
        level: state.level,
        security: security::status(sources),
    }
}

fn node_status(sources: &StatusInput<'_>, name: &NodeName, id: NodeId) -> NodeStatus {
    let record = &sources.state.nodes[name];
    let heard = sources.view.nodes.get(name);
    let facts = heard.and_then(|node| node.facts.as_ref());
    let replica = facts.map(|facts| facts.replica).filter(|replica| replica.applied > 0);
    NodeStatus {
        name: name.clone(),
        address: record.addr,
        roles: record.roles.clone(),
        version: facts.map(|facts| facts.version.clone()),
        reachable: heard.is_some_and(|node| node.live),
        voter: sources.raft.voters.contains(&id),
        voter_why: sources.voters_why.get(name).cloned().unwrap_or_default(),
        zone: record.zone.clone(),
        certificate_expires_unix_s: facts.and_then(|facts| facts.holds.certificate_expires_unix_s),
        kernel: facts.map(|facts| facts.kernel.clone()).unwrap_or_default(),
        revision: heard.map_or(0, |node| node.revision),
        withdrawn: facts.is_some_and(|facts| facts.withdrawn),
        maintenance_since_unix_s: sources.state.nodes_in_maintenance.get(name).map(|of| of.since_unix_s),
        applied_index: replica.map(|replica| replica.applied),
        state_hash: replica.and_then(|replica| replica.hash).map(|hash| format!("{hash:016x}")),
    }
}

fn vip_status(sources: &StatusInput<'_>, group: &VipGroup) -> VipStatus {
    let live = sources.view.nodes.iter().filter(|(name, node)| node.live && sources.state.nodes.contains_key(*name));
    // A lease counts before a fallback, which has no epoch.
    let mut claims: Vec<(Option<u64>, u64, &NodeName)> = live
        .filter_map(|(name, node)| match node.holding.get(&group.name) {
            Some(Holding::Held { epoch, since_unix_ms }) => Some((Some(*epoch), *since_unix_ms, name)),
            Some(Holding::Fallback { since_unix_ms } | Holding::Master { since_unix_ms, .. }) => {
                Some((None, *since_unix_ms, name))
            }
            Some(Holding::Backup { .. } | Holding::NotHeld) | None => None,
        })
        .collect();
    // The latest claim counts: the new holder's gossip arrives before the former holder's.
    claims.sort_by(|a, b| b.cmp(a));
    let newest = claims.first();
    let (in_place, missing) = placement(sources, group);
    let vrrp = vrrp::status(sources, group);
    let mode = match newest {
        _ if vrrp.is_some() => VipMode::Vrrp,
        Some((None, ..)) => VipMode::Fallback,
        Some((Some(_), ..)) | None => VipMode::Lease,
    };
    let is_elsewhere = vrrp.as_ref().is_some_and(|vrrp| vrrp.other_master.is_some());
    let could_hold = unheld::could_hold(sources.state, sources.view, group);
    let moved_off = sources.view.nodes.iter().filter(|(_, node)| node.live && node.moved_off.contains(&group.name));
    VipStatus {
        name: group.name.clone(),
        addresses: group.addresses.iter().copied().collect(),
        interface: group.interface.clone(),
        elsewhere: group.elsewhere.clone(),
        mode,
        holder: newest.map(|(_, _, name)| (*name).clone()),
        holders: claims.iter().map(|(_, _, name)| (*name).clone()).collect(),
        epoch: newest.and_then(|(epoch, ..)| *epoch),
        held_ms: newest.map(|(_, since, _)| unix_ms(sources.unix_now).saturating_sub(*since)),
        why_unheld: (newest.is_none() && !is_elsewhere).then(|| unheld::why(sources, group)),
        cannot_hold: unheld::cannot_hold(sources, group, &could_hold),
        could_hold: Some(could_hold),
        moved_off: moved_off.map(|(name, _)| name.clone()).collect(),
        less_fit: less_fit::directors(sources, group),
        in_place,
        missing,
        vrrp,
    }
}

/// Services that lack servers by what the rules say.
fn without_quorum(state: &ClusterState) -> impl Iterator<Item = String> {
    let services = state.without_quorum.iter().filter_map(|name| state.rules.services.get(name));
    let named = services.take(EMPTY_NAMED);
    let named = named.filter_map(|service| Some(format!("service {}: {}", service.name, state.quorum_text(service)?)));
    let more = state.without_quorum.len().saturating_sub(EMPTY_NAMED);
    named.chain((more > 0).then(|| format!("{more} more services lack servers for their quorum")))
}

/// The real servers of the group's services that have the VIP in place, and those that should have.
fn placement(sources: &StatusInput<'_>, group: &VipGroup) -> (Vec<NodeName>, Vec<MissingVip>) {
    let StatusInput { state, view, .. } = sources;
    let services = state.rules.services.values().filter(|service| service.vip == group.name);
    let servers = services.flat_map(|service| service.servers.values()).filter(|server| !server.agentless);
    let expected: std::collections::BTreeSet<&NodeName> =
        servers.filter_map(|server| state.node_of(server)).map(|node| &node.name).collect();
    let (mut in_place, mut missing) = (Vec::new(), Vec::new());
    for node in expected {
        match view.nodes.get(node).and_then(|heard| heard.in_place.get(&group.name)) {
            Some(Ok(())) => in_place.push(node.clone()),
            Some(Err(why)) => missing.push(MissingVip { node: node.clone(), why: why.clone() }),
            None => {
                missing.push(MissingVip { node: node.clone(), why: "its agent has not said anything about it yet".to_owned() })
            }
        }
    }
    (in_place, missing)
}

fn problems(sources: &StatusInput<'_>, status: &Status, empty: &[&ServiceName]) -> Vec<String> {
    let mut problems = Vec::new();
    if !sources.raft.quorum {
        problems
            .push("no quorum: rules and verdicts are frozen, forwarding goes on; bring back a majority of the voters, or run `lvs-agent recover` on a director if they are gone for good".to_owned());
    }
    let silent = status.nodes.iter().filter(|node| !node.reachable);
    problems.extend(silent.map(|node| format!("node {} is not heard", node.name)));
    let is_overgrown = |node: &&NodeStatus| sources.view.nodes.get(&node.name).is_some_and(|heard| heard.is_overgrown);
    problems.extend(status.nodes.iter().filter(is_overgrown).map(|node| {
        format!("not all that node {} finds is heard, it is more than nodes have room for: give fewer servers a check", node.name)
    }));
    // This node itself says how it comes back, whether it has a member or not.
    let withdrawn = status.nodes.iter().filter(|node| node.withdrawn && node.name != *sources.me);
    problems.extend(withdrawn.map(|node| {
        format!("node {} is withdrawn: `systemctl restart lvs-agent` there (or a reboot) puts it back in service", node.name)
    }));
    problems.extend(replicas::problems(sources.state, sources.view));
    problems.extend(ending_certificates(status, sources.unix_now));
    problems.extend(other_roles(sources));
    problems.extend(sources.raft.refused.clone());
    problems.extend(untrusted(sources));
    problems.extend(sources.troubles.iter().cloned());
    problems.extend(sources.interfaces.iter().cloned());
    problems.extend(lost_keys(sources));
    for vip in &status.vips {
        match vip.holders.as_slice() {
            // Another VRRP router has it.
            [] if vip.why_unheld.is_none() => {}
            [] => problems.push(format!(
                "no node holds VIP group {}: {}",
                vip.name,
                vip.why_unheld.as_deref().unwrap_or("it is not known why")
            )),
            [holder] if vip.mode == VipMode::Fallback => problems.push(fallback::problem(vip, holder)),
            [_] => {}
            [_, ..] => problems.push(format!("VIP group {} is claimed by more than one node: {:?}", vip.name, vip.holders)),
        }
        problems.extend(
            vip.missing
                .iter()
                .filter(|missing| !status.nodes.iter().any(|node| node.withdrawn && node.name == missing.node))
                .map(|missing| format!("VIP group {} is not in place on {}: {}", vip.name, missing.node, missing.why)),
        );
    }
    problems.extend(status.vips.iter().flat_map(less_fit::problems));
    problems.extend(unheld::risks(sources, &status.vips));
    problems.extend(empty.iter().take(EMPTY_NAMED).map(|service| format!("service {service} has no server in its pool")));
    if empty.len() > EMPTY_NAMED {
        problems.push(format!("{} more services have no server in their pools", empty.len() - EMPTY_NAMED));
    }
    problems.extend(without_quorum(sources.state));
    problems.extend(noted::problems(sources));
    problems.extend(sources.report.error.clone());
    let posted = sources.view.others(sources.me).flat_map(|(_, node)| &node.conditions);
    problems.extend(posted.filter(|condition| condition.severity > Severity::Info).map(ToString::to_string));
    if sources.state.directors().next().is_none() {
        problems.push("no node has the role director".to_owned());
    }
    problems
}

/// Certificates are renewed long before they end: one that ends soon could not be renewed.
fn ending_certificates(status: &Status, unix_now: Duration) -> Vec<String> {
    let soon = (unix_now + ENDS_SOON).as_secs();
    let ends = |node: &NodeStatus| match node.certificate_expires_unix_s.filter(|ends| *ends < soon) {
        Some(ends) if ends <= unix_now.as_secs() => Some(format!("the certificate of node {} has ended", node.name)),
        Some(ends) => Some(format!("the certificate of node {} ends in {} h", node.name, (ends - unix_now.as_secs()) / 3600)),
        None => None,
    };
    status.nodes.iter().filter_map(ends).collect()
}

/// The CA was replaced while this node was away, or another cluster has taken its place: no member can tell this node, because neither trusts the other.
fn untrusted(sources: &StatusInput<'_>) -> Option<String> {
    let words = sources.raft.untrusted.as_ref().filter(|_| sources.raft.refused.is_none())?;
    let todo = if sources.state.security.authorities.issuing.is_none() && !sources.state.cluster_id.is_empty() {
        "have its certificate, or theirs, made anew, see [tls] in agent.toml".to_owned()
    } else {
        format!(
            "if the ca was replaced while {} was away, run `lvs-agent token create` on a director and `lvs-agent join SEED --token T` here: it keeps its data; if that cluster is no more, run `lvs-agent leave --force` here",
            sources.me
        )
    };
    Some(format!("no member that answers trusts this node's certificate, nor it theirs: {todo} (the reason of one: {words})"))
}

/// Certificates that cannot be renewed, and a rotation that cannot end, are reported long before they cause a failure.
fn lost_keys(sources: &StatusInput<'_>) -> Vec<String> {
    let StatusInput { state, view, raft, .. } = sources;
    let check = RemovalCheck { state, view, voters: &raft.voters };
    let authorities = &state.security.authorities;
    let says_something = |node: &NodeView| node.live && node.facts.as_ref().is_some_and(|facts| !facts.holds.keys.is_empty());
    // Nodes that have just started have not published their key inventory yet.
    if !view.nodes.iter().any(|(name, node)| state.is_director(name) && says_something(node)) {
        return Vec::new();
    }
    let is_lost = |ca: &Fingerprint| check.signers(*ca).is_empty();
    let issuing = authorities.issuing.filter(|ca| is_lost(ca) && authorities.upcoming.is_none_or(|next| is_lost(&next)));
    let upcoming = authorities.upcoming.filter(is_lost);
    let issuing = issuing.map(|ca| {
        format!(
            "no director that is heard has the key of ca {ca}: certificates cannot be renewed; bring one back that has it, or run `lvs-agent ca rotate` on a director while certificates are valid"
        )
    });
    let upcoming = upcoming.map(|ca| {
        format!("no director that is heard has the key of ca {ca}, which was to be the next: run `lvs-agent ca rotate` on a director again")
    });
    issuing.into_iter().chain(upcoming).collect()
}

/// The roles that agent.toml asks for may differ from those that the cluster grants.
fn other_roles(sources: &StatusInput<'_>) -> Option<String> {
    let granted = &sources.state.nodes.get(sources.me)?.roles;
    (granted != sources.configured).then(|| {
        if sources.state.security.is_foreign() {
            return format!(
                "agent.toml of {} says {}, the cluster granted {granted}: have a certificate made that says the same, and run `lvs-agent leave` and `lvs-agent join SEED` here",
                sources.me, sources.configured
            );
        }
        let flag: Vec<String> = sources.configured.iter().map(|role| role.to_string()).collect();
        format!(
            "agent.toml of {} says {}, the cluster granted {granted}: change agent.toml, or run `lvs-agent node rename-roles {} --roles {}` on a director",
            sources.me, sources.configured, sources.me, flag.join(",")
        )
    })
}

#[cfg(test)]
mod tests;
