//! Narrows the status to what concerns one name.

use crate::commands::lookup::LookupMatches;
use lvs_api::status::{
    Health, NodeStatus, PoolCounts, Rating, Ratings, ServerStatus, ServiceStatus, Status, VipStatus,
};
use lvs_model::{Condition, Scope, ServerSelector};
use std::collections::BTreeSet;

/// Keeps the named objects and those that carry their traffic. The totals, conditions and health
/// then describe that part, and the cluster as a whole.
///
/// # Errors
/// A message, if nothing has the name.
pub(super) fn narrow(status: &Status, name: &ServerSelector) -> Result<Status, String> {
    let found = LookupMatches::in_status(status, name, None)?;
    let services: Vec<ServiceStatus> =
        status.services.iter().filter_map(|service| part_of(service, status, &found)).collect();
    let is_kept = |vip: &&VipStatus| {
        found.vip.is_some_and(|named| named.name == vip.name)
            || found.node.is_some_and(|node| is_director_of(node, vip))
            || services.iter().any(|service| service.vip == vip.name)
    };
    let vips: Vec<VipStatus> = status.vips.iter().filter(is_kept).cloned().collect();
    let servers = || services.iter().flat_map(|service| &service.servers);
    let is_kept = |node: &&NodeStatus| match found.node {
        Some(named) => named.name == node.name,
        None => {
            vips.iter().any(|vip| is_director_of(node, vip))
                || servers().any(|server| server.runs_on(node))
        }
    };
    let mut narrowed = Status {
        nodes: status.nodes.iter().filter(is_kept).cloned().collect(),
        counts: PoolCounts {
            services: services.len(),
            servers: servers().count(),
            servers_in: services.iter().map(ServiceStatus::servers_in).sum(),
        },
        vips,
        services,
        foreign: Vec::new(),
        ..status.clone()
    };
    narrowed
        .traffic
        .retain(|director| narrowed.vips.iter().any(|vip| vip.holders.contains(&director.node)));
    // A node without a running member reports only lines, which cannot be attributed.
    if status.health != Health::Unknown {
        keep_own_conditions(&mut narrowed, &found, &Ratings::new(status));
    }
    Ok(narrowed)
}

/// Returns the service with the servers that concern the name, if there are any.
fn part_of(
    service: &ServiceStatus,
    status: &Status,
    found: &LookupMatches<'_>,
) -> Option<ServiceStatus> {
    let holders = status.vips.iter().find(|vip| vip.name == service.vip).map(|vip| &vip.holders);
    if found.service.is_some_and(|named| named.name == service.name)
        || found.vip.is_some_and(|named| named.name == service.vip)
        || found.node.zip(holders).is_some_and(|(node, holders)| holders.contains(&node.name))
    {
        return Some(service.clone());
    }
    let is_kept = |server: &&ServerStatus| {
        found.node.is_some_and(|node| server.runs_on(node))
            || found
                .servers
                .iter()
                .any(|(of, one)| of.name == service.name && one.name == server.name)
    };
    let servers: Vec<ServerStatus> = service.servers.iter().filter(is_kept).cloned().collect();
    (!servers.is_empty()).then(|| ServiceStatus { servers, ..service.clone() })
}

fn is_director_of(node: &NodeStatus, vip: &VipStatus) -> bool {
    let standby = vip.could_hold.iter().flatten().chain(vip.cannot_hold.keys());
    vip.holders.iter().chain(standby).any(|director| *director == node.name)
}

fn keep_own_conditions(status: &mut Status, found: &LookupMatches<'_>, ratings: &Ratings<'_>) {
    let nodes = status.nodes.iter().map(|node| (Scope::Node, node.name.to_string()));
    let vips = status.vips.iter().map(|vip| (Scope::Vip, vip.name.to_string()));
    let services = status.services.iter().map(|service| (Scope::Service, service.name.to_string()));
    let servers = status
        .servers()
        .map(|(of, server)| (Scope::Server, format!("{}/{}", of.name, server.name)));
    let subjects: BTreeSet<(Scope, String)> =
        nodes.chain(vips).chain(services).chain(servers).collect();
    let is_kept = |condition: &Condition| {
        let is_of_cluster = match (found.vip, found.service) {
            (Some(vip), _) => {
                condition.scope == Scope::Cluster || ratings.bears_on_vip(&vip.name, condition)
            }
            (None, Some(service)) => ratings.bears_on_service(service, condition),
            (None, None) => condition.scope == Scope::Cluster,
        };
        is_of_cluster
            || found.node.is_some_and(|node| node.is_subject_of(condition))
            || subjects.contains(&(condition.scope, condition.subject.clone()))
    };
    let (kept, dropped): (Vec<Condition>, Vec<Condition>) =
        status.conditions.drain(..).partition(is_kept);
    let dropped: BTreeSet<String> = dropped.iter().map(Condition::to_string).collect();
    status.problems.retain(|line| !dropped.contains(line));
    status.notes.retain(|line| !dropped.contains(line));
    let vip = found.vip.map(|vip| ratings.of_vip(vip));
    let named = vip.into_iter().chain(found.service.map(|service| ratings.of_service(service)));
    let rated = named.chain(kept.iter().map(Rating::of_condition));
    status.health = rated.fold(Rating::Ok, Rating::min).health();
    status.conditions = kept;
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_api::{
        describe::joined,
        status::{sample, states},
    };

    #[test]
    fn service_has_the_one_rating() {
        for states::StatusExample { name, status, ratings: [_, service, ..] } in states::all() {
            let narrowed = narrow(&status, &"http".parse().unwrap()).unwrap();
            assert_eq!(narrowed.health, service.health(), "{name}");
        }
    }

    #[test]
    fn name_keeps_what_carries_its_traffic() {
        let mut status = sample::status();
        let mut mail = status.services[0].clone();
        mail.name = "mail".parse().unwrap();
        mail.servers.truncate(1);
        status.services.push(mail);
        let shown = |name: &str| {
            let status = narrow(&status, &name.parse().unwrap()).unwrap();
            let nodes: Vec<_> = status.nodes.iter().map(|node| &node.name).collect();
            let servers: Vec<String> = status
                .servers()
                .map(|(of, server)| format!("{}/{}", of.name, server.name))
                .collect();
            assert_eq!((status.counts.servers, status.vips.len()), (servers.len(), 1));
            format!("{:?}; {}; {}", status.health, joined(&nodes), joined(&servers))
        };
        assert_eq!(shown("mail"), "Warning; d1, d2, r1; mail/r1", "r3 is a voter");
        assert_eq!(shown("http"), "Warning; d1, d2, r1, r2, r3; http/r1, http/r2, http/r3");
        assert_eq!(shown("r1"), "Ok; r1; http/r1, mail/r1");
        assert_eq!(shown("r3"), "Warning; r3; http/r3");
        assert_eq!(shown("http/r2"), "Ok; d1, d2, r2; http/r2");
        assert_eq!(shown("d1"), "Ok; d1; http/r1, http/r2, http/r3, mail/r1");
        assert_eq!(shown("d2"), "Ok; d2; ");
    }
}
