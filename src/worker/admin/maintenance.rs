//! Handles administrators' requests to drain, disable or reweight real servers.

use super::{claims, live_tables::live_tables, safety, security, stale};
use crate::lifecycle::member::Member;
use lvs_api::{
    AdminError, MaintainedServer, MaintenanceList, MaintenanceRequest, MaintenanceResponse,
    MaintenanceStatus, TrafficGuard,
};
use lvs_base::clock::{BootClock, Clock};
use lvs_model::{
    Claim, MaintenanceChange, NodeName, ServerSelector, ServiceName,
    state::{ClusterState, Command, CommandRefusal, Target, join_abbreviated},
};
use lvs_queries::{MachineQuery, MachineResponse};
use lvs_reconcile::connections;
use lvs_status::consequences;
use std::collections::BTreeSet;

/// Fails unless this node is a director. A real server is told how to drain itself instead.
pub fn require_director(
    state: &ClusterState,
    me: &NodeName,
    change: MaintenanceChange,
) -> Result<(), AdminError> {
    let Err(refusal) = security::require_director(state, me) else { return Ok(()) };
    let alternative = match change {
        _ if state.servers_of(me).is_empty() => return Err(refusal),
        MaintenanceChange::Drain | MaintenanceChange::Disable => {
            "to drain this machine, run `lvs-agent maintenance on --wait`"
        }
        MaintenanceChange::Enable => {
            "to end this machine's maintenance, run `lvs-agent maintenance off`"
        }
        MaintenanceChange::Weight(_) | MaintenanceChange::ResetWeight => return Err(refusal),
    };
    Err(AdminError::Refused(format!("{refusal}; {alternative}")))
}

/// Commits the change, and returns the affected servers and warnings about the impact on clients.
pub async fn change(
    member: &Member,
    request: MaintenanceRequest,
    author: String,
    guard: TrafficGuard,
) -> Result<MaintenanceResponse, AdminError> {
    let change = request.change;
    let at_unix_s = BootClock.unix_now().as_secs();
    let before = member.state();
    let records = match change {
        MaintenanceChange::Enable => member.primaries().borrow().clone(),
        _ => Default::default(),
    };
    let mut stale = stale::directors(&before, &records, &request);
    // A director with a track need not be a server.
    let selectors = match selectors(&before, &request) {
        Err(_) if !stale.is_empty() => Vec::new(),
        selectors => selectors?,
    };
    let selected = Vec::from_iter(select(&before, &selectors));
    stale.extend(stale::servers(&before, &records, &selected));
    if guard.ask || !request.stale {
        stale::refuse(&stale)?;
    }
    let is_halted = |target| before.maintenance.get(target).is_some_and(|set| set.halt.is_some());
    let needs_quorum = stale.is_empty() || selected.iter().any(is_halted);
    let command = match &selectors[..] {
        [of] => Command::Maintenance { of: of.clone(), change, at_unix_s },
        _ => Command::MaintenanceOfSeveral { of: selectors.clone(), change, at_unix_s },
    };
    let claim = Claim { author, node: member.raft().name().clone(), reason: request.reason };
    let foreign = |state: &ClusterState| claims::on_servers(state, &selectors, change, &claim);
    let is_free = |state: &ClusterState| guard.refuse_if_strict(&foreign(state));
    let emptied =
        safety::newly_emptied_by_rollback(&before, &member.view(), std::slice::from_ref(&command));
    let log_index = if needs_quorum {
        safety::commit(member, command, (guard, Some(&claim)), is_free).await?.index
    } else {
        member.applied()
    };
    stale::readmit(member, &stale);
    let real_server = join_abbreviated(&selectors);
    tracing::info!(%real_server, %change, "administrator changed server maintenance");
    // The change is applied on this node by now.
    let state = member.state();
    let servers = Vec::from_iter(select(&state, &selectors));
    let mut warnings = consequences(&state, &member.view(), &servers);
    warnings.extend(foreign(&before));
    warnings.extend(lvs_api::describe::at_rollback(&emptied));
    let drained_by_node = servers
        .iter()
        .filter(|target| state.drained_by_node(target).is_some())
        .cloned()
        .map(Into::into)
        .collect();
    let changed = servers.iter().any(|target| {
        let of =
            |state: &ClusterState| state.maintenance.get(target).map(|set| (set.halt, set.weight));
        of(&before) != of(&state) || before.drained_by_node(target) != state.drained_by_node(target)
    });
    let checks = servers.iter().filter_map(|target| state.rules.server(target));
    let checks = checks.flat_map(|(service, server)| service.checks_of(server));
    let check_round = checks.map(|check| check.interval + check.timeout).max().unwrap_or_default();
    Ok(MaintenanceResponse {
        changed: changed || !stale.is_empty(),
        check_round_ms: u64::try_from(check_round.as_millis()).unwrap_or(u64::MAX),
        servers: servers.into_iter().map(Into::into).collect(),
        warnings,
        log_index,
        drained_by_node,
    })
}

fn select(state: &ClusterState, selectors: &[ServerSelector]) -> BTreeSet<Target> {
    selectors.iter().flat_map(|of| state.rules.select(of)).collect()
}

/// Replaces each node with its servers, and checks that every selector matches.
fn selectors(
    state: &ClusterState,
    request: &MaintenanceRequest,
) -> Result<Vec<ServerSelector>, AdminError> {
    let is_alone = request.selectors().count() + request.nodes.len() == 1;
    let mut all = Vec::new();
    for of in request.selectors() {
        let is_selected = state.rules.select(of).next().is_some();
        let node = state.nodes.values().find(|node| {
            node.name.as_str().eq_ignore_ascii_case(of.server()) || of.is_at(node.addr)
        });
        match node {
            _ if is_selected => all.push(of.clone()),
            Some(node) => all.extend(servers_of_node(state, &node.name, of.service.as_ref())?),
            // The leader decides, since it may know of a server that this node does not yet.
            None if is_alone && of.port().is_none() => all.push(of.clone()),
            None => return Err(CommandRefusal::NoSuchServer(of.clone()).into()),
        }
    }
    for node in &request.nodes {
        all.extend(servers_of_node(state, node, request.service.as_ref())?);
    }
    Ok(all)
}

fn selector(target: &Target) -> ServerSelector {
    target.to_string().parse().expect("a target is a valid selector")
}

fn servers_of_node(
    state: &ClusterState,
    node: &NodeName,
    service: Option<&ServiceName>,
) -> Result<Vec<ServerSelector>, AdminError> {
    if let Some(name) = service
        && !state.rules.services.keys().any(|known| name.matches(known))
    {
        let text = format!("there is no service {name}: see `lvs-agent service list`");
        return Err(AdminError::Invalid(text));
    }
    let is_wanted =
        |target: &Target| service.is_none_or(|service| service.matches(&target.service));
    let selectors: Vec<ServerSelector> = state
        .servers_of(node)
        .into_iter()
        .filter(is_wanted)
        .map(|target| selector(&target))
        .collect();
    if selectors.is_empty() {
        let scope = service.map_or_default(|service| format!(" of service {service}"));
        let advice = if state.is_director(node) {
            "for a director's VIPs, see `lvs-agent maintenance --help`"
        } else {
            "see `lvs-agent status`"
        };
        let text = format!("no server{scope} runs on a member named {node}: {advice}");
        return Err(AdminError::Invalid(text));
    }
    Ok(selectors)
}

/// Lists every server with an override, with its connection count on the directors.
pub async fn list(member: &Member) -> Result<MaintenanceList, AdminError> {
    // Read first, so that the state is at least as recent.
    let log_index = member.applied();
    let state = member.state();
    let targets: Vec<Target> = state.maintenance.keys().cloned().collect();
    if targets.is_empty() {
        return Ok(MaintenanceList { log_index, ..MaintenanceList::default() });
    }
    let (answers, unheard) = member.query_directors(MachineQuery::Ipvs).await;
    let mut tables = Vec::new();
    let mut silent = Vec::new();
    for (node, answer) in answers {
        match answer.and_then(MachineResponse::ipvs) {
            Ok(table) => tables.extend(table.map(|table| (node, table))),
            Err(why) => silent.push(format!("{node}: {why}")),
        }
    }
    let counted = connections(&state, &targets, &live_tables(&state, &member.view(), tables));
    let servers = state.maintenance.iter().map(|(target, entry)| {
        let count = counted.get(target).copied().unwrap_or_default();
        let connections = silent.is_empty().then_some(count.open);
        MaintainedServer {
            of: target.clone().into(),
            maintenance: MaintenanceStatus {
                connections,
                claims: state.claims_on(target).to_vec(),
                ..entry.clone().into()
            },
            persistent: count.persistent,
            takes_new: count.takes_new,
        }
    });
    Ok(MaintenanceList { servers: servers.collect(), log_index, unheard, silent })
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        RealServer,
        state::fixture::{cluster, host, name, service},
    };

    #[test]
    fn real_server_is_told_how_to_drain_itself() {
        let refusal = |node, change| {
            require_director(&cluster(), &name(node), change).err().map(|why| why.to_string())
        };
        assert_eq!(refusal("d1", MaintenanceChange::Drain), None);
        assert!(refusal("r1", MaintenanceChange::Drain).unwrap().contains("maintenance on --wait"));
        assert!(refusal("r1", MaintenanceChange::ResetWeight).unwrap().ends_with("certificate"));
    }

    #[test]
    fn servers_are_named_by_name_node_or_address() {
        let mut state = cluster();
        let servers = &mut service(&mut state.rules).servers;
        servers.remove(&name("r2"));
        servers.insert(name("www"), RealServer::new(name("www"), host(22)));
        let resolve = |servers: &[&str], nodes: &[&str]| {
            let request = MaintenanceRequest {
                server: None,
                servers: servers.iter().map(|server| server.parse().unwrap()).collect(),
                nodes: nodes.iter().map(|node| name(node)).collect(),
                service: None,
                reason: None,
                change: MaintenanceChange::Drain,
                stale: false,
            };
            selectors(&state, &request).map(|found| join_abbreviated(&found))
        };
        assert_eq!(resolve(&["r1", "r2"], &[]).unwrap(), "r1, http/www");
        assert_eq!(resolve(&["192.0.2.22"], &["r1"]).unwrap(), "192.0.2.22, http/r1");
        assert_eq!(
            resolve(&["192.0.2.22:80", "192.0.2.21:7420"], &[]).unwrap(),
            "192.0.2.22:80, http/r1"
        );
        assert!(resolve(&["192.0.2.22:81"], &[]).is_err());
        assert!(resolve(&["r1", "r9"], &[]).is_err() && resolve(&[], &["d1"]).is_err());
    }
}
