//! Warnings and notes about drained, disabled and reweighted servers.

use lvs_cluster::gossip::ClusterView;
use lvs_model::{
    Claim, Code, Fault, Halt, Service, ServiceName, Subject,
    state::{ClusterState, Command, RuleSet, Target},
};
use lvs_probes::Gossiped;
use lvs_reconcile::{Pool, Supply, judge, takes_new};
use std::collections::BTreeSet;

/// Maximum servers named in one note.
const NAMED: usize = 8;

/// Warnings about the impact on clients of a change to the `changed` servers, one line each.
pub fn consequences(state: &ClusterState, view: &ClusterView, changed: &[Target]) -> Vec<String> {
    let services: BTreeSet<&ServiceName> = changed
        .iter()
        .filter(|target| is_set_aside(state, target))
        .map(|target| &target.service)
        .collect();
    let mut lines = Vec::new();
    for service in services.into_iter().filter_map(|name| state.rules.services.get(name)) {
        let name = &service.name;
        let decisions = judge(&Gossiped::new(state, view), service).decisions;
        let mut pools = Pool::split(state, service, &decisions);
        let families = pools.len();
        pools.retain(|pool| pool.supply() == Supply::None);
        if let Some(pool) = pools.first() {
            let whose = if pools.len() < families { pool.clients.qualifier() } else { "" };
            let outcome = match pool.clients.sorry_server(service) {
                Some(sorry) => format!("; the sorry server {} is active", sorry.address),
                None => ", and there is no sorry server: new clients will fail".to_owned(),
            };
            lines.push(format!(
                "service {name}: no server accepts new connections{whose} now{outcome}"
            ));
        } else if service.scheduler.rejects_clients_at_weight_zero()
            && changed.iter().any(|target| is_quiesced(state, target, service))
        {
            lines.push(format!(
                "service {name}: the {} scheduler still sends some clients to a server of weight \
                 0, and they fail: disable the server",
                service.scheduler
            ));
        }
    }
    lines
}

fn is_set_aside(state: &ClusterState, target: &Target) -> bool {
    state.rules.server(target).is_none_or(|(_, server)| !takes_new(state, target, server))
}

fn is_quiesced(state: &ClusterState, target: &Target, service: &Service) -> bool {
    let is_disabled = state
        .maintenance
        .get(target)
        .and_then(|entry| entry.halt)
        .is_some_and(|halt| halt.value == Halt::Disabled);
    // Directors keep clients away from a reserve of weight 0 with any scheduler.
    let is_reserve = service.servers.get(&target.server).is_some_and(|server| server.backup);
    target.service == service.name && !is_disabled && !is_reserve && is_set_aside(state, target)
}

/// The note on nodes in maintenance.
pub(super) fn note_of_nodes(state: &ClusterState) -> Option<Fault> {
    let names: Vec<String> = state.nodes_in_maintenance.keys().map(ToString::to_string).collect();
    let claimed = state.nodes_in_maintenance.iter().filter(|(_, of)| !of.claims.is_empty());
    let claims: String = claimed
        .take(NAMED)
        .map(|(name, of)| format!("; {name} was taken out{}", Claim::suffix(&of.claims)))
        .collect();
    let verb = match names.len() {
        0 => return None,
        1 => "is",
        _ => "are",
    };
    let message =
        format!("{} {verb} in maintenance and will not take VIPs{claims}", names.join(", "));
    let fix = format!("end it with {}", maintenance_off(&names));
    Some(Fault::info(Code::NodeInMaintenance, Subject::Cluster, message, fix))
}

fn maintenance_off(nodes: &[String]) -> String {
    match nodes {
        [node] => format!("`lvs-agent maintenance off {node}`"),
        _ => "`lvs-agent maintenance off NODE` for each node".to_owned(),
    }
}

/// The note on drained and disabled servers.
pub(super) fn note(state: &ClusterState) -> Option<Fault> {
    let all =
        || state.maintenance.iter().filter_map(|(target, set)| Some((target, set.halt?.value)));
    let named: Vec<String> =
        all().take(NAMED).map(|(target, halt)| format!("{target} is {halt}")).collect();
    let message = match all().count() - named.len() {
        _ if named.is_empty() => return None,
        0 => named.join(", "),
        more => format!("{} and {more} more servers are out of service", named.join(", ")),
    };
    let halted = all().filter(|(target, _)| state.drained_by_node(target).is_none());
    let halted: Vec<String> = halted.take(NAMED).map(|(target, _)| target.to_string()).collect();
    let fix = if halted.is_empty() {
        let nodes: BTreeSet<_> =
            all().filter_map(|(target, _)| state.drained_by_node(target)).collect();
        let nodes: Vec<String> = nodes.into_iter().map(ToString::to_string).collect();
        format!("restore with {}", maintenance_off(&nodes))
    } else {
        format!("restore with `lvs-agent enable {}`", halted.join(" "))
    };
    Some(Fault::info(Code::ServerOutOfService, Subject::Cluster, message, fix))
}

/// Notes for `plan` and `apply`: the overrides that hide a weight which `rules` change, and those
/// that a renamed or returning server keeps.
pub fn override_notes(state: &ClusterState, rules: &RuleSet, unix_s: u64) -> Vec<String> {
    let mut after = state.clone();
    let has_overrides = !state.maintenance.is_empty() || !state.removed_servers.is_empty();
    if !has_overrides
        || after
            .apply_at(&Command::Apply { base_revision: None, rules: rules.clone().into() }, unix_s)
            .is_err()
    {
        return Vec::new();
    }
    let mut notes = Vec::new();
    for (target, set) in after.maintenance.iter() {
        let Some((_, server)) = rules.server(target) else { continue };
        let is_carried = state.maintenance.get(target) != Some(set);
        if let Some(halt) =
            set.halt.filter(|_| is_carried && after.drained_by_node(target).is_none())
        {
            notes.push(format!(
                "server {target} stays {}: `lvs-agent enable {target}` restores it",
                halt.value
            ));
        }
        let is_changed = is_carried
            || state.rules.server(target).is_none_or(|(_, former)| former.weight != server.weight);
        if let Some(weight) =
            set.weight.filter(|weight| is_changed && weight.value != server.weight)
        {
            notes.push(format!(
                "server {target}: the weight override {} hides the configured weight {}: \
                 `lvs-agent weight {target} --reset` removes the override",
                weight.value.0, server.weight.0
            ));
        }
    }
    let more = notes.split_off(notes.len().min(NAMED)).len();
    notes.extend(
        (more > 0).then(|| format!("{more} more overrides stay in force: see `lvs-agent status`")),
    );
    notes
}

/// All runtime overrides of the configuration, one line each.
pub fn overrides(state: &ClusterState) -> Vec<String> {
    let nodes =
        state.nodes_in_maintenance.keys().map(|name| format!("node {name} is in maintenance"));
    let servers =
        state.maintenance.iter().flat_map(|(target, set)| {
            let halt = set.halt.map(|halt| match halt.value {
                Halt::Drained => format!("server {target} is drained"),
                Halt::Disabled => format!("server {target} is disabled"),
            });
            halt.into_iter().chain(set.weight.map(|weight| {
                format!("server {target} has a weight override of {}", weight.value.0)
            }))
        });
    nodes.chain(servers).collect()
}
