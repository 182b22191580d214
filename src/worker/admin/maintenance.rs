//! Handles administrators' requests to drain, disable or reweight real servers.

use crate::{
    lifecycle::member::Member,
    status::maintenance::consequences,
    verify::{MachineQuery, MachineResponse},
};
use lvs_api::{
    AdminError, MaintainedServer, MaintenanceList, MaintenanceRequest, MaintenanceResponse,
    MaintenanceStatus,
};
use lvs_base::clock::{BootClock, Clock};
use lvs_dataplane::{kernel::Listing, reconcile::connections};
use lvs_model::state::{Command, Target};

/// Commits the change, and returns the affected servers and warnings about the impact on clients.
pub async fn change(
    member: &Member,
    request: MaintenanceRequest,
) -> Result<MaintenanceResponse, AdminError> {
    let MaintenanceRequest { server: of, change } = request;
    let at_unix_s = BootClock.unix_now().as_secs();
    let before = member.state();
    let committed =
        member.change(Command::Maintenance { of: of.clone(), change, at_unix_s }).await?;
    tracing::info!(real_server = %of, ?change, "administrator changed server maintenance");
    // The change is applied on this node by now.
    let state = member.state();
    let servers: Vec<Target> = state.rules.select(&of).collect();
    let warnings = consequences(&state, &member.report().decisions, &servers);
    let drained_by_node = servers
        .iter()
        .filter(|target| state.drained_by_node(target).is_some())
        .cloned()
        .map(Into::into)
        .collect();
    let changed = servers.iter().any(|target| {
        before.maintenance.get(target) != state.maintenance.get(target)
            || before.drained_by_node(target) != state.drained_by_node(target)
    });
    Ok(MaintenanceResponse {
        changed,
        servers: servers.into_iter().map(Into::into).collect(),
        warnings,
        log_index: committed.index,
        drained_by_node,
    })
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
    let (mut tables, mut silent) = (Vec::<Listing>::new(), Vec::new());
    for (node, answer) in answers {
        match answer.and_then(MachineResponse::ipvs) {
            Ok(table) => tables.extend(table),
            Err(why) => silent.push(format!("{node}: {why}")),
        }
    }
    let counted = connections(&state, &targets, &tables);
    let servers = state.maintenance.iter().map(|(target, entry)| {
        let count = counted.get(target).copied().unwrap_or_default();
        let connections = silent.is_empty().then_some(count.open);
        MaintainedServer {
            of: target.clone().into(),
            maintenance: MaintenanceStatus { connections, ..(*entry).into() },
            persistent: count.persistent,
            takes_new: count.takes_new,
        }
    });
    Ok(MaintenanceList { servers: servers.collect(), log_index, unheard, silent })
}
