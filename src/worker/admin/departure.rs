//! Guards `leave` and `withdraw`, which take this node's servers out before any log entry does.

use super::{node_maintenance, safety};
use crate::lifecycle::member::Member;
use lvs_api::{AdminError, NodeMaintenanceRequest, RemovalKind, TrafficGuard, describe};
use lvs_base::tasks::blocking;
use lvs_model::state::Command;
use lvs_status::Impact;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Departure {
    Leave,
    Withdraw,
}

/// Runs `work` if `guard` allows it, and also returns a warning for each emptied service.
///
/// A strict departure holds the node in maintenance meanwhile, so that the log orders it with other
/// strict commands.
pub(super) async fn guarded<T>(
    member: &Member,
    departure: Departure,
    guard: TrafficGuard,
    work: impl Future<Output = Result<T, AdminError>>,
) -> Result<(T, Vec<String>), AdminError> {
    // A removed node serves nothing, whatever its last state says.
    if member.raft().view().borrow().refused.is_some() {
        return Ok((work.await?, Vec::new()));
    }
    let state = member.state();
    let view = member.view();
    let me = member.raft().name();
    let judged = state.clone();
    let node = me.clone();
    let impact = blocking(move || {
        let left = (departure == Departure::Leave).then(|| Command::NodeLeft(node.clone()));
        let impact = Impact::predict(&judged, left.as_slice()).without_servers_of(&node);
        // The departure has its own warning about VIPs.
        if guard.is_on() { impact.with_vips(&view, Some(&node)) } else { impact }
    });
    let effect = safety::outages(member, impact.await).await;
    guard.check(&effect)?;
    let servers = state.servers_of(me);
    let needs_agent =
        |target| state.rules.server(target).is_some_and(|(_, server)| !server.agentless);
    let holds = guard.strict
        && member.has_quorum()
        && !state.is_in_maintenance(me)
        && !servers.is_empty()
        && servers.iter().all(needs_agent);
    let maintain = |on| {
        let reason = Some("leave or withdraw".to_owned());
        let request = NodeMaintenanceRequest { node: None, on, force: false, reason };
        node_maintenance::change(member, request, "lvs-agent".to_owned(), guard)
    };
    if holds {
        maintain(true).await?;
    }
    let result = work.await;
    let emptied = effect.removed.iter().filter(|removal| removal.kind == RemovalKind::AllServers);
    let mut warnings: Vec<String> = emptied.map(describe::removal).collect();
    let has_left = departure == Departure::Leave && result.is_ok();
    if holds
        && !has_left
        && let Err(error) = maintain(false).await
    {
        tracing::warn!(%error, "this node stays in maintenance");
        warnings.push(format!("{me} stays in maintenance until `lvs-agent maintenance off {me}`"));
    }
    Ok((result?, warnings))
}
