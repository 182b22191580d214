//! Judges a change before it is committed, and refuses one that would stop a service or VIP.

use super::{effect::effect_between, traffic_effect::stops_service};
use crate::lifecycle::{admin_errors::proposal_error, member::Member};
use lvs_api::{AdminError, CHANGE_DEADLINE, RemovalKind, TrafficEffect, TrafficGuard};
use lvs_base::tasks::blocking;
use lvs_cluster::{
    gossip::ClusterView,
    raft::{Committed, ProposeError},
};
use lvs_model::{
    Claim, ServiceName,
    state::{ClusterState, Command, CommandRefusal, RuleSet, Target},
};
use lvs_status::{Impact, consequences, emptied_by_rollback, removed};
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};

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
    let (impact, emptied_by_rollback, warnings) = blocking(move || {
        let mut impact = Impact::predict(&judged, &all);
        let warnings = consequences(&impact.after, &view, &set_aside(&judged, &all));
        // Maintenance has its own rule for VIPs, which knows of VRRP routers outside the cluster.
        if all.iter().any(|command| command.member().is_some() || is_revise(command)) {
            impact = impact.with_vips(&view, None);
        }
        (impact, newly_emptied_by_rollback(&judged, &view, &all), warnings)
    })
    .await;
    let mut effect = TrafficEffect { emptied_by_rollback, ..outages(member, impact).await };
    if let [Command::Revise(revise)] = commands
        && !effect.removed.is_empty()
    {
        let mut wanted = RuleSet::clone(&state.rules);
        revise.edit.apply_to(&mut wanted);
        effect = effect.accepting(&wanted, guard.prune);
    }
    guard.refuse_if_strict(&[effect.warnings(), warnings].concat())?;
    guard.check(&effect).map(|()| Some(state.basis()))
}

fn is_revise(command: &Command) -> bool {
    matches!(command, Command::Revise(_))
}

/// The servers whose overrides `commands` set.
fn set_aside(state: &ClusterState, commands: &[Command]) -> Vec<Target> {
    let mut targets = Vec::new();
    for command in commands {
        match command {
            Command::Maintenance { of, .. } => targets.extend(state.rules.select(of)),
            Command::MaintenanceOfSeveral { of, .. } => {
                targets.extend(of.iter().flat_map(|of| state.rules.select(of)));
            }
            Command::NodeMaintenance { name, on: true, .. } => {
                targets.extend(state.servers_of(name))
            }
            _ => {}
        }
    }
    targets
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
