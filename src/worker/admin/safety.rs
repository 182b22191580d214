//! Judges a change before it is committed, and refuses one that would stop a service or VIP.

use super::{effect::effect_between, traffic_effect::stops_service};
use crate::lifecycle::{admin_errors::proposal_error, member::Member};
use lvs_api::{AdminError, CHANGE_DEADLINE, RemovalKind, TrafficEffect, TrafficGuard, describe};
use lvs_base::tasks::blocking;
use lvs_cluster::{
    gossip::ClusterView,
    raft::{Committed, ProposeError},
};
use lvs_model::{
    Claim, ServiceName,
    state::{ChangeSource, ClusterState, Command, CommandRefusal},
};
use lvs_status::{Impact, emptied_by_rollback, removed};
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};

/// Maximum services and VIPs named in a refusal.
const NAMED: usize = 20;

/// Commits `command` if `guard` and `precondition` allow it. Both are asked again whenever another
/// change comes first.
pub(super) async fn commit(
    member: &Member,
    command: Command,
    (guard, claim): (TrafficGuard, Option<&Claim>),
    precondition: impl Fn(&ClusterState) -> Result<(), AdminError> + Send,
) -> Result<Committed, AdminError> {
    let until = Instant::now() + CHANGE_DEADLINE;
    loop {
        let state = member.state();
        precondition(&state)?;
        let basis = judge(member, &state, std::slice::from_ref(&command), guard).await?;
        let guarded = command.clone().guarded(basis, claim.cloned());
        let within = until.saturating_duration_since(Instant::now());
        match member.raft().propose_and_apply(guarded, within).await {
            Err(ProposeError::Refused(CommandRefusal::Overtaken)) => {
                catch_up(member, &state, until).await?
            }
            result => return result.map_err(proposal_error),
        }
    }
}

/// Waits until this node has a newer state than `judged`.
pub(super) async fn catch_up(
    member: &Member,
    judged: &Arc<ClusterState>,
    until: Instant,
) -> Result<(), AdminError> {
    let mut states = member.raft().state();
    let newer = timeout_at(until, states.wait_for(|state| !Arc::ptr_eq(state, judged)));
    let is_newer = matches!(newer.await, Ok(Ok(_)));
    if is_newer && Instant::now() < until { Ok(()) } else { Err(CommandRefusal::Overtaken.into()) }
}

/// Returns the basis on which `commands` are safe, or `None` if `guard` is off.
pub(super) async fn judge(
    member: &Member,
    state: &Arc<ClusterState>,
    commands: &[Command],
    guard: TrafficGuard,
) -> Result<Option<u64>, AdminError> {
    if !guard.is_on() {
        return Ok(None);
    }
    let judged = state.clone();
    let view = member.view();
    let all = commands.to_vec();
    let (impact, emptied_by_rollback) = blocking(move || {
        let impact = Impact::predict(&judged, &all);
        // Maintenance has its own rule for VIPs, which knows of VRRP routers outside the cluster.
        let changes_members = all.iter().any(|command| command.member().is_some());
        let impact = if changes_members { impact.with_vips(&view, None) } else { impact };
        (impact, newly_emptied_by_rollback(&judged, &view, &all))
    })
    .await;
    let mut effect = TrafficEffect { emptied_by_rollback, ..outages(member, impact).await };
    // A file may move a service to another port, and has its own warnings for removing one.
    if matches!(commands, [Command::Revise(revise)] if revise.note.source == ChangeSource::File) {
        effect.removed.retain(|removal| removal.kind == RemovalKind::AllServers);
    }
    enforce(guard, &effect).map(|()| Some(state.basis()))
}

/// The services that `commands` make dependent on a change which is already awaiting confirmation.
pub(super) fn newly_emptied_by_rollback(
    state: &ClusterState,
    view: &ClusterView,
    commands: &[Command],
) -> Vec<ServiceName> {
    if state.revisions.unconfirmed.is_none() {
        return Vec::new();
    }
    let mut changed = state.clone();
    commands.iter().for_each(|command| drop(changed.apply(command)));
    let known = emptied_by_rollback(state, view);
    let mut emptied = emptied_by_rollback(&changed, view);
    emptied.retain(|service| !known.contains(service));
    emptied
}

/// The services and VIPs that stop. The directors are asked for their counters only if one does.
pub(super) async fn outages(member: &Member, Impact { before, after }: Impact) -> TrafficEffect {
    let states = (Arc::new(before), Arc::new(after));
    let (before, after) = states.clone();
    let view = member.view();
    if !blocking(move || removed(&before, &after, &view, &[]).iter().any(stops_service)).await {
        return TrafficEffect::default();
    }
    let mut effect = effect_between(member, states, None).await;
    effect.removed.retain(|removal| removal.kind != RemovalKind::Server);
    effect
}

/// Fails if `guard` does not allow these [`outages`].
pub(super) fn enforce(guard: TrafficGuard, effect: &TrafficEffect) -> Result<(), AdminError> {
    let more = effect.removed.len().saturating_sub(NAMED);
    let mut lines: Vec<String> = effect.removed.iter().take(NAMED).map(describe::removal).collect();
    lines.extend((more > 0).then(|| format!("{more} more services or VIPs stop")));
    lines.extend(describe::at_rollback(&effect.emptied_by_rollback));
    refuse_if_strict(guard, &lines)?;
    if guard.ask && effect.needs_consent() {
        return Err(AdminError::Unconfirmed(lines.join("; ")));
    }
    Ok(())
}

pub(super) fn refuse_if_strict(guard: TrafficGuard, warnings: &[String]) -> Result<(), AdminError> {
    if !guard.strict || warnings.is_empty() {
        return Ok(());
    }
    Err(AdminError::Warned(warnings.iter().map(|line| format!("warning: {line}")).collect()))
}
