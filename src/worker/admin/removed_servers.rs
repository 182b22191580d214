//! Lets `disable` end the connections of a server that has already left the configuration.

use crate::lifecycle::member::Member;
use lvs_api::{AdminError, MaintenanceRequest, MaintenanceResponse};
use lvs_model::{
    MaintenanceChange, RealServer, ServerSelector, Service,
    state::{ClusterState, Command, FINISHES_FROM, Target},
};
use std::collections::BTreeSet;

/// Runs `change` for the configured servers of `request`, and then ends the drains of the removed
/// servers that it disables.
pub(super) async fn with_removed<F: Future<Output = Result<MaintenanceResponse, AdminError>>>(
    member: &Member,
    mut request: MaintenanceRequest,
    change: impl FnOnce(MaintenanceRequest) -> F,
) -> Result<MaintenanceResponse, AdminError> {
    let state = member.state();
    if request.change != MaintenanceChange::Disable || state.level < FINISHES_FROM {
        return change(request).await;
    }
    let removed: Vec<_> = request.selectors().flat_map(|of| draining(&state, of)).collect();
    if removed.is_empty() {
        return change(request).await;
    }
    let is_left = |of: &ServerSelector| {
        state.rules.select(of).next().is_some() || draining(&state, of).is_empty()
    };
    request.server = request.server.take().filter(is_left);
    request.servers.retain(is_left);
    let mut response = if request.selectors().next().is_some() || !request.nodes.is_empty() {
        change(request).await?
    } else {
        MaintenanceResponse::default()
    };
    let mut cut = BTreeSet::new();
    for (service, server) in removed {
        cut.insert((service.name.clone(), service.endpoint(server)));
        response.servers.push(Target::for_server(service, server).into());
    }
    member.change(Command::DrainsCut(cut)).await?;
    tracing::info!("administrator ended the drain of removed servers");
    response.servers.sort();
    response.servers.dedup();
    Ok(MaintenanceResponse { changed: true, log_index: member.applied(), ..response })
}

/// The removed servers that `selector` names.
fn draining<'a>(
    state: &'a ClusterState,
    selector: &ServerSelector,
) -> Vec<(&'a Service, &'a RealServer)> {
    let all = state.draining.all(&state.rules).map(|(service, removed)| (service, &removed.server));
    let is_named = |(service, server): &(&Service, &RealServer)| {
        selector.matches_at(&service.name, &server.name, service.endpoint(server))
    };
    all.filter(is_named).collect()
}
